version: "3.5"
services:
  donor1:
    build:
      context: .
      args:
        - BASE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - DONOR=1
    volumes:
      - ./fund:/mnt/fund
  donor2:
    build:
      context: .
      args:
        - BASE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - DONOR=2
    volumes:
      - ./fund:/mnt/fund
  donor3:
    build:
      context: .
      args:
        - BASE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - DONOR=3
    volumes:
      - ./fund:/mnt/fund
