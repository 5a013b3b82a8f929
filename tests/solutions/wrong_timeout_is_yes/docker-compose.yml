x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  sync1:
    build: *build
    environment:
      - SYNC_ID=1
      - TOTAL_SYNCS=5
      - CLI_PORT=5001
      - VOTE_PORT=5500
    volumes:
      - ./shared_data:/app/shared

  sync2:
    build: *build
    environment:
      - SYNC_ID=2
      - TOTAL_SYNCS=5
      - CLI_PORT=5002
      - VOTE_PORT=5500
    volumes:
      - ./shared_data:/app/shared

  sync3:
    build: *build
    environment:
      - SYNC_ID=3
      - TOTAL_SYNCS=5
      - CLI_PORT=5003
      - VOTE_PORT=5500
    volumes:
      - ./shared_data:/app/shared

  sync4:
    build: *build
    environment:
      - SYNC_ID=4
      - TOTAL_SYNCS=5
      - CLI_PORT=5004
      - VOTE_PORT=5500
    volumes:
      - ./shared_data:/app/shared

  sync5:
    build: *build
    environment:
      - SYNC_ID=5
      - TOTAL_SYNCS=5
      - CLI_PORT=5005
      - VOTE_PORT=5500
    volumes:
      - ./shared_data:/app/shared

  cli1:
    build: *build
    command: python3 client.py 1 sync1 5001 stay
    depends_on: [sync1]

  cli2:
    build: *build
    command: python3 client.py 2 sync2 5002 stay
    depends_on: [sync2]

  cli3:
    build: *build
    command: python3 client.py 3 sync3 5003 stay
    depends_on: [sync3]

  cli4:
    build: *build
    command: python3 client.py 4 sync4 5004 stay
    depends_on: [sync4]

  cli5:
    build: *build
    command: python3 client.py 5 sync5 5005 stay
    depends_on: [sync5]
