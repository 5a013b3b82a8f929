x-build: &build
  context: .
  args:
    NODE_IMAGE: ${NODE_IMAGE:-node:20-slim}

services:
  auctioneer:
    build: *build
    command: node auctioneer.js
  alice:
    build: *build
    command: node bidder.js alice
    depends_on:
      - auctioneer
    volumes:
      - ./state:/app/state
  bob:
    build: *build
    command: node bidder.js bob
    depends_on:
      - auctioneer
    volumes:
      - ./state:/app/state
  carol:
    build: *build
    command: node bidder.js carol
    depends_on:
      - auctioneer
    volumes:
      - ./state:/app/state
