x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  peer1:
    build: *build
    environment:
      PEER_ID: 1
      PEERS: peer1,peer2,peer3,peer4,peer5
      USER_PORT: 7000
      PEER_PORT: 7100
    volumes:
      - ./shared_data:/data

  peer2:
    build: *build
    environment:
      PEER_ID: 2
      PEERS: peer1,peer2,peer3,peer4,peer5
      USER_PORT: 7000
      PEER_PORT: 7100
    volumes:
      - ./shared_data:/data

  peer3:
    build: *build
    environment:
      PEER_ID: 3
      PEERS: peer1,peer2,peer3,peer4,peer5
      USER_PORT: 7000
      PEER_PORT: 7100
    volumes:
      - ./shared_data:/data

  peer4:
    build: *build
    environment:
      PEER_ID: 4
      PEERS: peer1,peer2,peer3,peer4,peer5
      USER_PORT: 7000
      PEER_PORT: 7100
    volumes:
      - ./shared_data:/data

  peer5:
    build: *build
    environment:
      PEER_ID: 5
      PEERS: peer1,peer2,peer3,peer4,peer5
      USER_PORT: 7000
      PEER_PORT: 7100
    volumes:
      - ./shared_data:/data

  user1:
    build: *build
    command: python3 client.py 1 peer1 7000
    depends_on: [peer1]

  user2:
    build: *build
    command: python3 client.py 2 peer2 7000
    depends_on: [peer2]

  user3:
    build: *build
    command: python3 client.py 3 peer3 7000
    depends_on: [peer3]

  user4:
    build: *build
    command: python3 client.py 4 peer4 7000
    depends_on: [peer4]

  user5:
    build: *build
    command: python3 client.py 5 peer5 7000
    depends_on: [peer5]
