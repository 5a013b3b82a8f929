version: "2.4"
services:
  pump0:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - POSITION=0
      - PUMPS=5
    volumes:
      - ./depot/tank.dat:/tank.dat
    networks: [ring]
  pump1:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - POSITION=1
      - PUMPS=5
    volumes:
      - ./depot/tank.dat:/tank.dat
    networks: [ring]
  pump2:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - POSITION=2
      - PUMPS=5
    volumes:
      - ./depot/tank.dat:/tank.dat
    networks: [ring]
  pump3:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - POSITION=3
      - PUMPS=5
    volumes:
      - ./depot/tank.dat:/tank.dat
    networks: [ring]
  pump4:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - POSITION=4
      - PUMPS=5
    volumes:
      - ./depot/tank.dat:/tank.dat
    networks: [ring]
networks:
  ring:
