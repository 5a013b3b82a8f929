services:
  dome0:
    build:
      context: .
      args:
        PYTHON_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: python3 main.py 0
    init: true
    networks: [mountain]
    volumes:
      - ./results:/app/results
  dome1:
    build:
      context: .
      args:
        PYTHON_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: python3 main.py 1
    init: true
    networks: [mountain]
    volumes:
      - ./results:/app/results
  dome2:
    build:
      context: .
      args:
        PYTHON_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: python3 main.py 2
    init: true
    networks: [mountain]
    volumes:
      - ./results:/app/results
  dome3:
    build:
      context: .
      args:
        PYTHON_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: python3 main.py 3
    init: true
    networks: [mountain]
    volumes:
      - ./results:/app/results

networks:
  mountain:
