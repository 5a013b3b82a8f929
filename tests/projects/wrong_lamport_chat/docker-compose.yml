version: "3"
services:
  alice:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    working_dir: /lab
    command: python3 -u peer.py alice alice bob carol
    init: true
    volumes:
      - .:/lab
  bob:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    working_dir: /lab
    command: python3 -u peer.py bob alice bob carol
    init: true
    volumes:
      - .:/lab
  carol:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    working_dir: /lab
    command: python3 -u peer.py carol alice bob carol
    init: true
    volumes:
      - .:/lab
