services:
  m0:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: perl /app/ra.pl
    environment: {ID: "0"}
    volumes: ["./src:/app:ro", "./data:/data"]
  m1:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: perl /app/ra.pl
    environment: {ID: "1"}
    volumes: ["./src:/app:ro", "./data:/data"]
  m2:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}
    command: perl /app/ra.pl
    environment: {ID: "2"}
    volumes: ["./src:/app:ro", "./data:/data"]
