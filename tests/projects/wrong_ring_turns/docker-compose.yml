services:
  p0:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/ring.js
    environment: {ID: "0"}
    volumes: ["./src:/app:ro", "./logs:/logs"]
  p1:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/ring.js
    environment: {ID: "1"}
    volumes: ["./src:/app:ro", "./logs:/logs"]
  p2:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/ring.js
    environment: {ID: "2"}
    volumes: ["./src:/app:ro", "./logs:/logs"]
