services:
  north:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    hostname: north
    environment:
      BRANCHES: north,south,east
    volumes:
      - type: bind
        source: ./ledger
        target: /bank/ledger
    networks: [bank]
  south:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    hostname: south
    environment:
      BRANCHES: north,south,east
    volumes:
      - type: bind
        source: ./ledger
        target: /bank/ledger
    networks: [bank]
  east:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    hostname: east
    environment:
      BRANCHES: north,south,east
    volumes:
      - type: bind
        source: ./ledger
        target: /bank/ledger
    networks: [bank]

networks:
  bank:
