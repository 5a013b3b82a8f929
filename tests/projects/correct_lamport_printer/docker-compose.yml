services:
  site1:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    working_dir: /lab
    command: ["perl", "bin/site.pl", "1", "3"]
    volumes:
      - .:/lab
  site2:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    working_dir: /lab
    command: ["perl", "bin/site.pl", "2", "3"]
    volumes:
      - .:/lab
  site3:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    working_dir: /lab
    command: ["perl", "bin/site.pl", "3", "3"]
    volumes:
      - .:/lab
