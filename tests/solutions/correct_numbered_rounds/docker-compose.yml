x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  cluster_sync_0:
    build: *build
    networks: [cluster]
    environment:
      - ID=0
      - NUM_CONTAINERS=5
      - PORT=5000
      - CLUSTER_PORT=6000
    volumes:
      - ./shared_data:/shared_data

  cluster_sync_1:
    build: *build
    networks: [cluster]
    environment:
      - ID=1
      - NUM_CONTAINERS=5
      - PORT=5001
      - CLUSTER_PORT=6000
    volumes:
      - ./shared_data:/shared_data

  cluster_sync_2:
    build: *build
    networks: [cluster]
    environment:
      - ID=2
      - NUM_CONTAINERS=5
      - PORT=5002
      - CLUSTER_PORT=6000
    volumes:
      - ./shared_data:/shared_data

  cluster_sync_3:
    build: *build
    networks: [cluster]
    environment:
      - ID=3
      - NUM_CONTAINERS=5
      - PORT=5003
      - CLUSTER_PORT=6000
    volumes:
      - ./shared_data:/shared_data

  cluster_sync_4:
    build: *build
    networks: [cluster]
    environment:
      - ID=4
      - NUM_CONTAINERS=5
      - PORT=5004
      - CLUSTER_PORT=6000
    volumes:
      - ./shared_data:/shared_data

  client_0:
    build: *build
    networks: [cluster]
    command: python3 client.py 0 cluster_sync_0 5000 stay
    depends_on: [cluster_sync_0]

  client_1:
    build: *build
    networks: [cluster]
    command: python3 client.py 1 cluster_sync_1 5001 stay
    depends_on: [cluster_sync_1]

  client_2:
    build: *build
    networks: [cluster]
    command: python3 client.py 2 cluster_sync_2 5002 stay
    depends_on: [cluster_sync_2]

  client_3:
    build: *build
    networks: [cluster]
    command: python3 client.py 3 cluster_sync_3 5003 stay
    depends_on: [cluster_sync_3]

  client_4:
    build: *build
    networks: [cluster]
    command: python3 client.py 4 cluster_sync_4 5004 stay
    depends_on: [cluster_sync_4]

networks:
  cluster:
    driver: bridge
