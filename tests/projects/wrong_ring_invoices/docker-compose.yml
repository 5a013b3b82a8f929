version: "3"
services:
  clerk-a:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    init: true
    working_dir: /office
    command: perl clerk.pl clerk-a clerk-b monitor
    volumes:
      - ./clerk.pl:/office/clerk.pl
      - ./books:/office/books
  clerk-b:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    init: true
    working_dir: /office
    command: perl clerk.pl clerk-b clerk-c
    volumes:
      - ./clerk.pl:/office/clerk.pl
      - ./books:/office/books
  clerk-c:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    init: true
    working_dir: /office
    command: perl clerk.pl clerk-c clerk-d
    volumes:
      - ./clerk.pl:/office/clerk.pl
      - ./books:/office/books
  clerk-d:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    init: true
    working_dir: /office
    command: perl clerk.pl clerk-d clerk-a
    volumes:
      - ./clerk.pl:/office/clerk.pl
      - ./books:/office/books
