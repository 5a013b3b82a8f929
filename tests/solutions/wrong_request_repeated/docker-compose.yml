x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  server-1:
    build: *build
    environment:
      SERVER_ID: 1
      SERVER_LIST: server-1,server-2,server-3
      PUBLIC_PORT: 9000
      INTERNAL_PORT: 9100
    volumes:
      - ./shared_data:/var/shared

  server-2:
    build: *build
    environment:
      SERVER_ID: 2
      SERVER_LIST: server-1,server-2,server-3
      PUBLIC_PORT: 9000
      INTERNAL_PORT: 9100
    volumes:
      - ./shared_data:/var/shared

  server-3:
    build: *build
    environment:
      SERVER_ID: 3
      SERVER_LIST: server-1,server-2,server-3
      PUBLIC_PORT: 9000
      INTERNAL_PORT: 9100
    volumes:
      - ./shared_data:/var/shared

  app-1:
    build: *build
    command: python3 client.py 1 server-1 9000
    depends_on: [server-1]

  app-2:
    build: *build
    command: python3 client.py 2 server-2 9000
    depends_on: [server-2]

  app-3:
    build: *build
    command: python3 client.py 3 server-3 9000
    depends_on: [server-3]
