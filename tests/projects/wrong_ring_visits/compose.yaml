x-node: &node
  build:
    context: ./node
    args:
      BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
  volumes:
    - ./data:/data

services:
  alpha:
    <<: *node
    command: ["alpha", "beta", "--leader"]
  beta:
    <<: *node
    command: ["beta", "gamma"]
  gamma:
    <<: *node
    command: ["gamma", "alpha"]
