x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  writer1:
    build: *build
    environment:
      WRITER_ID: 1
      WRITERS: writer1,writer2,writer3
      INPUT_PORT: 8080
      SYNC_PORT: 8090
    volumes:
      - ./shared_data:/mnt/shared

  writer2:
    build: *build
    environment:
      WRITER_ID: 2
      WRITERS: writer1,writer2,writer3
      INPUT_PORT: 8080
      SYNC_PORT: 8090
    volumes:
      - ./shared_data:/mnt/shared

  writer3:
    build: *build
    environment:
      WRITER_ID: 3
      WRITERS: writer1,writer2,writer3
      INPUT_PORT: 8080
      SYNC_PORT: 8090
    volumes:
      - ./shared_data:/mnt/shared

  source1:
    build: *build
    command: python3 client.py 1 writer1 8080 stay
    depends_on: [writer1]

  source2:
    build: *build
    command: python3 client.py 2 writer2 8080 stay
    depends_on: [writer2]

  source3:
    build: *build
    command: python3 client.py 3 writer3 8080 stay
    depends_on: [writer3]
