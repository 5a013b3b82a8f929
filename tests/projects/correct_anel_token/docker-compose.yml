services:
  no0:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - ID=0
      - PROXIMO=no1
    volumes:
      - ./saida.txt:/app/saida.txt
  no1:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - ID=1
      - PROXIMO=no2
    volumes:
      - ./saida.txt:/app/saida.txt
  no2:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - ID=2
      - PROXIMO=no3
    volumes:
      - ./saida.txt:/app/saida.txt
  no3:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    environment:
      - ID=3
      - PROXIMO=no0
    volumes:
      - ./saida.txt:/app/saida.txt
