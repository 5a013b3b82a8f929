services:
  coordenador:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /src/coordenador.pl
    volumes:
      - ./src:/src:ro
  processo1:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /src/processo.pl 1 5
    depends_on: [coordenador]
    volumes:
      - ./src:/src:ro
      - ./resultado.txt:/resultado.txt
  processo2:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /src/processo.pl 2 5
    depends_on: [coordenador]
    volumes:
      - ./src:/src:ro
      - ./resultado.txt:/resultado.txt
  processo3:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /src/processo.pl 3 5
    depends_on: [coordenador]
    volumes:
      - ./src:/src:ro
      - ./resultado.txt:/resultado.txt
