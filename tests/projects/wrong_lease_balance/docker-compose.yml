services:
  lock:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/bank.py
    environment: {ID: "0"}
    volumes: ["./src:/app:ro", "./data:/data"]
  a:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/bank.py
    environment: {ID: "1"}
    volumes: ["./src:/app:ro", "./data:/data"]
  b:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/bank.py
    environment: {ID: "2"}
    volumes: ["./src:/app:ro", "./data:/data"]
  c:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: python -u /app/bank.py
    environment: {ID: "3"}
    volumes: ["./src:/app:ro", "./data:/data"]
