services:
  field1:
    build:
      context: .
      args:
        - BASE_IMAGE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      FIELD: "1"
      NEXT: field2
    volumes:
      - ./logs:/var/log/farm
  field2:
    build:
      context: .
      args:
        - BASE_IMAGE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      FIELD: "2"
      NEXT: field3
    volumes:
      - ./logs:/var/log/farm
  field3:
    build:
      context: .
      args:
        - BASE_IMAGE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      FIELD: "3"
      NEXT: field4
    volumes:
      - ./logs:/var/log/farm
  field4:
    build:
      context: .
      args:
        - BASE_IMAGE=${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      FIELD: "4"
      NEXT: field1
    volumes:
      - ./logs:/var/log/farm
