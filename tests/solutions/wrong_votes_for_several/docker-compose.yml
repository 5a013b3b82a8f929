x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  voter_1:
    build: *build
    networks: [cluster]
    environment:
      VOTER: 1
      VOTERS: voter_1,voter_2,voter_3,voter_4,voter_5
      LISTEN_PORT: 3000
      ELECTION_PORT: 3001
    volumes:
      - ./shared_data:/out

  voter_2:
    build: *build
    networks: [cluster]
    environment:
      VOTER: 2
      VOTERS: voter_1,voter_2,voter_3,voter_4,voter_5
      LISTEN_PORT: 3000
      ELECTION_PORT: 3001
    volumes:
      - ./shared_data:/out

  voter_3:
    build: *build
    networks: [cluster]
    environment:
      VOTER: 3
      VOTERS: voter_1,voter_2,voter_3,voter_4,voter_5
      LISTEN_PORT: 3000
      ELECTION_PORT: 3001
    volumes:
      - ./shared_data:/out

  voter_4:
    build: *build
    networks: [cluster]
    environment:
      VOTER: 4
      VOTERS: voter_1,voter_2,voter_3,voter_4,voter_5
      LISTEN_PORT: 3000
      ELECTION_PORT: 3001
    volumes:
      - ./shared_data:/out

  voter_5:
    build: *build
    networks: [cluster]
    environment:
      VOTER: 5
      VOTERS: voter_1,voter_2,voter_3,voter_4,voter_5
      LISTEN_PORT: 3000
      ELECTION_PORT: 3001
    volumes:
      - ./shared_data:/out

  producer_1:
    build: *build
    networks: [cluster]
    command: python3 client.py 1 voter_1 3000
    depends_on: [voter_1]

  producer_2:
    build: *build
    networks: [cluster]
    command: python3 client.py 2 voter_2 3000
    depends_on: [voter_2]

  producer_3:
    build: *build
    networks: [cluster]
    command: python3 client.py 3 voter_3 3000
    depends_on: [voter_3]

  producer_4:
    build: *build
    networks: [cluster]
    command: python3 client.py 4 voter_4 3000
    depends_on: [voter_4]

  producer_5:
    build: *build
    networks: [cluster]
    command: python3 client.py 5 voter_5 3000
    depends_on: [voter_5]

networks:
  cluster:
    driver: bridge
