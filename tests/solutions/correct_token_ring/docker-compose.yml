x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  ring-0:
    build: *build
    networks: [cluster]
    environment:
      POSITION: 0
      RING: ring-0,ring-1,ring-2
      APP_PORT: 4000
      TOKEN_PORT: 4500
    volumes:
      - ./shared_data:/shared

  ring-1:
    build: *build
    networks: [cluster]
    environment:
      POSITION: 1
      RING: ring-0,ring-1,ring-2
      APP_PORT: 4000
      TOKEN_PORT: 4500
    volumes:
      - ./shared_data:/shared

  ring-2:
    build: *build
    networks: [cluster]
    environment:
      POSITION: 2
      RING: ring-0,ring-1,ring-2
      APP_PORT: 4000
      TOKEN_PORT: 4500
    volumes:
      - ./shared_data:/shared

  sender-0:
    build: *build
    networks: [cluster]
    command: python3 client.py 0 ring-0 4000

  sender-1:
    build: *build
    networks: [cluster]
    command: python3 client.py 1 ring-1 4000

  sender-2:
    build: *build
    networks: [cluster]
    command: python3 client.py 2 ring-2 4000

networks:
  cluster:
    driver: bridge
