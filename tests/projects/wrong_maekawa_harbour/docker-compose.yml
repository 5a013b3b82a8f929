x-crane: &crane
  build:
    context: .
    args:
      BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
  init: true
  volumes:
    - ./manifest:/srv/manifest

services:
  crane-0:
    <<: *crane
    command: ["--id", "0", "--cranes", "4"]
  crane-1:
    <<: *crane
    command: ["--id", "1", "--cranes", "4"]
  crane-2:
    <<: *crane
    command: ["--id", "2", "--cranes", "4"]
  crane-3:
    <<: *crane
    command: ["--id", "3", "--cranes", "4"]
