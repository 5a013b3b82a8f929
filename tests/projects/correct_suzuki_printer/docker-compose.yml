services:
  site0:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /site.pl 0 3
    init: true
    volumes:
      - ./site.pl:/site.pl:ro
      - ./spool:/spool:rw
  site1:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /site.pl 1 3
    init: true
    volumes:
      - ./site.pl:/site.pl:ro
      - ./spool:/spool:rw
  site2:
    image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
    command: perl /site.pl 2 3
    init: true
    volumes:
      - ./site.pl:/site.pl:ro
      - ./spool:/spool:rw
