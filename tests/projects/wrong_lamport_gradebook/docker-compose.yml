version: "3.9"
services:
  tutor1:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    hostname: tutor1
    environment:
      - NAME=tutor1
      - TUTORS=tutor1 tutor2 tutor3
    volumes:
      - ./course:/course
  tutor2:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    hostname: tutor2
    environment:
      - NAME=tutor2
      - TUTORS=tutor1 tutor2 tutor3
    volumes:
      - ./course:/course
  tutor3:
    build:
      context: .
      args:
        BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    hostname: tutor3
    environment:
      - NAME=tutor3
      - TUTORS=tutor1 tutor2 tutor3
    volumes:
      - ./course:/course
