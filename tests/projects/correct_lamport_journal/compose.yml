services:
  p1:
    image: ${NODE_IMAGE:-node:20-slim}
    command: ["node", "/app/process.mjs"]
    environment:
      - SELF=p1
      - GROUP=p1 p2 p3
    volumes:
      - ./src:/app:ro
      - ./logs:/var/journal
  p2:
    image: ${NODE_IMAGE:-node:20-slim}
    command: ["node", "/app/process.mjs"]
    environment:
      - SELF=p2
      - GROUP=p1 p2 p3
    volumes:
      - ./src:/app:ro
      - ./logs:/var/journal
  p3:
    image: ${NODE_IMAGE:-node:20-slim}
    command: ["node", "/app/process.mjs"]
    environment:
      - SELF=p3
      - GROUP=p1 p2 p3
    volumes:
      - ./src:/app:ro
      - ./logs:/var/journal
