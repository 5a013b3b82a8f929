services:
  noeud1:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: "1 4"
    volumes:
      - ./logs/registre.txt:/tp/registre.txt
  noeud2:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: "2 4"
    volumes:
      - ./logs/registre.txt:/tp/registre.txt
  noeud3:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: "3 4"
    volumes:
      - ./logs/registre.txt:/tp/registre.txt
  noeud4:
    build:
      context: .
      args:
        BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: "4 4"
    volumes:
      - ./logs/registre.txt:/tp/registre.txt
