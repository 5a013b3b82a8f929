services:
  n0:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/node.py
    environment: {ID: "0"}
    volumes: ["./src:/app:ro", "./data:/data"]
  n1:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/node.py
    environment: {ID: "1"}
    volumes: ["./src:/app:ro", "./data:/data"]
  n2:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/node.py
    environment: {ID: "2"}
    volumes: ["./src:/app:ro", "./data:/data"]
