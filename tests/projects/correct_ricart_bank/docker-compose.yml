version: "3.8"
services:
  north:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      NAME: north
      BRANCHES: north,south,west
      AMOUNT: "10"
    volumes:
      - ./data:/data
  south:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      NAME: south
      BRANCHES: north,south,west
      AMOUNT: "25"
    volumes:
      - ./data:/data
  west:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      NAME: west
      BRANCHES: north,south,west
      AMOUNT: "-5"
    volumes:
      - ./data:/data
