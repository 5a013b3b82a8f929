services:
  coordinator:
    build:
      context: ./server
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
  seller:
    build:
      context: ./worker
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    depends_on:
      - coordinator
    environment:
      COORDINATOR_URL: http://coordinator:8000
      SALES: 4
    volumes:
      - ./storage:/storage
    deploy:
      replicas: 4
