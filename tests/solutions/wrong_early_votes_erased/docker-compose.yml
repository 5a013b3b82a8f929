x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  node1:
    build: *build
    environment:
      - NODE_ID=1
      - NODES=node1,node2,node3,node4,node5
      - REQUEST_PORT=10000
      - NODE_PORT=11000
    volumes:
      - ./shared_data:/app/data

  node2:
    build: *build
    environment:
      - NODE_ID=2
      - NODES=node1,node2,node3,node4,node5
      - REQUEST_PORT=10000
      - NODE_PORT=11000
    volumes:
      - ./shared_data:/app/data

  node3:
    build: *build
    environment:
      - NODE_ID=3
      - NODES=node1,node2,node3,node4,node5
      - REQUEST_PORT=10000
      - NODE_PORT=11000
    volumes:
      - ./shared_data:/app/data

  node4:
    build: *build
    environment:
      - NODE_ID=4
      - NODES=node1,node2,node3,node4,node5
      - REQUEST_PORT=10000
      - NODE_PORT=11000
    volumes:
      - ./shared_data:/app/data

  node5:
    build: *build
    environment:
      - NODE_ID=5
      - NODES=node1,node2,node3,node4,node5
      - REQUEST_PORT=10000
      - NODE_PORT=11000
    volumes:
      - ./shared_data:/app/data

  requester1:
    build: *build
    command: python3 client.py 1 node1 10000 stay
    depends_on: [node1]

  requester2:
    build: *build
    command: python3 client.py 2 node2 10000 stay
    depends_on: [node2]

  requester3:
    build: *build
    command: python3 client.py 3 node3 10000 stay
    depends_on: [node3]

  requester4:
    build: *build
    command: python3 client.py 4 node4 10000 stay
    depends_on: [node4]

  requester5:
    build: *build
    command: python3 client.py 5 node5 10000 stay
    depends_on: [node5]
