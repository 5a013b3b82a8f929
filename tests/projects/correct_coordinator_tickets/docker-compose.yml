version: "3.9"
services:
  coordinator:
    build: &app
      context: .
      args:
        BASE: ${NODE_IMAGE:-node:20-slim}
    command: node coordinator.js
    init: true
    healthcheck:
      test: ["CMD", "node", "-e", "fetch('http://127.0.0.1:3000/health').then(r => process.exit(r.ok ? 0 : 1))"]
      interval: 2s
      retries: 60
  seller:
    build: *app
    deploy:
      replicas: 4
    depends_on:
      coordinator:
        condition: service_healthy
    volumes:
      - type: bind
        source: ./db
        target: /db
