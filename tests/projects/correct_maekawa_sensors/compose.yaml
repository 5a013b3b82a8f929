x-station: &station
  image: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
  init: true
  volumes:
    - ./station.py:/station.py:ro
    - ./out:/out

services:
  station0:
    <<: *station
    command: python3 -u /station.py 0
  station1:
    <<: *station
    command: python3 -u /station.py 1
  station2:
    <<: *station
    command: python3 -u /station.py 2
  station3:
    <<: *station
    command: python3 -u /station.py 3
