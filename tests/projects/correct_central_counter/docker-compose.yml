services:
  coord:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/main.js
    environment: {ID: "0"}
    volumes: ["./src:/app:ro", "./shared:/shared"]
  w1:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/main.js
    environment: {ID: "1"}
    volumes: ["./src:/app:ro", "./shared:/shared"]
  w2:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/main.js
    environment: {ID: "2"}
    volumes: ["./src:/app:ro", "./shared:/shared"]
  w3:
    image: ${NODE_IMAGE:-node:26-slim}
    command: node /app/main.js
    environment: {ID: "3"}
    volumes: ["./src:/app:ro", "./shared:/shared"]
