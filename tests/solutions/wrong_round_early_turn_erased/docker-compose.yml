x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  cluster_sync_1:
    build: *build
    environment:
      - NODE_ID=0
      - NODES=cluster_sync_1,cluster_sync_2,cluster_sync_3
      - REQUEST_PORT=5000
      - NODE_PORT=6000
    volumes:
      - ./shared_data:/app/data

  cluster_sync_2:
    build: *build
    environment:
      - NODE_ID=1
      - NODES=cluster_sync_1,cluster_sync_2,cluster_sync_3
      - REQUEST_PORT=5000
      - NODE_PORT=6000
    volumes:
      - ./shared_data:/app/data

  cluster_sync_3:
    build: *build
    environment:
      - NODE_ID=2
      - NODES=cluster_sync_1,cluster_sync_2,cluster_sync_3
      - REQUEST_PORT=5000
      - NODE_PORT=6000
    volumes:
      - ./shared_data:/app/data

  client_1:
    build: *build
    command: python3 client.py 0 cluster_sync_1 5000 stay
    depends_on: [cluster_sync_1]

  client_2:
    build: *build
    command: python3 client.py 1 cluster_sync_2 5000 stay
    depends_on: [cluster_sync_2]

  client_3:
    build: *build
    command: python3 client.py 2 cluster_sync_3 5000 stay
    depends_on: [cluster_sync_3]
