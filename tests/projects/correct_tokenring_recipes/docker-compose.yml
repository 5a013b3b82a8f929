version: "3"
services:
  anna:
    build:
      context: .
      args:
        IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: ["anna", "bruno", "--start"]
    volumes:
      - ./book:/book
  bruno:
    build:
      context: .
      args:
        IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: ["bruno", "chen"]
    volumes:
      - ./book:/book
  chen:
    build:
      context: .
      args:
        IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: ["chen", "dara"]
    volumes:
      - ./book:/book
  dara:
    build:
      context: .
      args:
        IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: ["dara", "emil"]
    volumes:
      - ./book:/book
  emil:
    build:
      context: .
      args:
        IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: ["emil", "anna"]
    volumes:
      - ./book:/book
