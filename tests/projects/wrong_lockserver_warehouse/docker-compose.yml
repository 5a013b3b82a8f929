services:
  lockserver:
    build: &build
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: ["python3", "-u", "lockserver.py"]
    init: true
  picker:
    build: *build
    depends_on:
      - lockserver
    deploy:
      replicas: 3
    volumes:
      - ./store:/srv/store
