services:
  peer1:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      PEER_ID: 1
      PEER_COUNT: 3
    volumes:
      - ./volume:/mnt/shared
  peer2:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      PEER_ID: 2
      PEER_COUNT: 3
    volumes:
      - ./volume:/mnt/shared
  peer3:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      PEER_ID: 3
      PEER_COUNT: 3
    volumes:
      - ./volume:/mnt/shared
