x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  container0:
    build: *build
    container_name: container0
    networks: [cluster]
    environment:
      - CONTAINER_ID=0
      - TOTAL_CONTAINERS=5
      - CLIENT_PORT=5000
      - CONTAINER_PORT=7000
    volumes:
      - ./shared_data:/shared

  container1:
    build: *build
    container_name: container1
    networks: [cluster]
    environment:
      - CONTAINER_ID=1
      - TOTAL_CONTAINERS=5
      - CLIENT_PORT=5001
      - CONTAINER_PORT=7000
    volumes:
      - ./shared_data:/shared

  container2:
    build: *build
    container_name: container2
    networks: [cluster]
    environment:
      - CONTAINER_ID=2
      - TOTAL_CONTAINERS=5
      - CLIENT_PORT=5002
      - CONTAINER_PORT=7000
    volumes:
      - ./shared_data:/shared

  container3:
    build: *build
    container_name: container3
    networks: [cluster]
    environment:
      - CONTAINER_ID=3
      - TOTAL_CONTAINERS=5
      - CLIENT_PORT=5003
      - CONTAINER_PORT=7000
    volumes:
      - ./shared_data:/shared

  container4:
    build: *build
    container_name: container4
    networks: [cluster]
    environment:
      - CONTAINER_ID=4
      - TOTAL_CONTAINERS=5
      - CLIENT_PORT=5004
      - CONTAINER_PORT=7000
    volumes:
      - ./shared_data:/shared

  client0:
    build: *build
    container_name: client0
    networks: [cluster]
    command: python3 client.py 0 container0 5000

  client1:
    build: *build
    container_name: client1
    networks: [cluster]
    command: python3 client.py 1 container1 5001

  client2:
    build: *build
    container_name: client2
    networks: [cluster]
    command: python3 client.py 2 container2 5002

  client3:
    build: *build
    container_name: client3
    networks: [cluster]
    command: python3 client.py 3 container3 5003

  client4:
    build: *build
    container_name: client4
    networks: [cluster]
    command: python3 client.py 4 container4 5004

networks:
  cluster:
    driver: bridge
