x-branch: &branch
  build:
    context: .
    args:
      BASE: ${VOTESYNC_BASE_IMAGE:-python:3.12-slim}
  volumes:
    - ./data:/data

services:
  north:
    <<: *branch
    environment:
      BRANCH: north
      BRANCHES: north,south,east,west
  south:
    <<: *branch
    environment:
      BRANCH: south
      BRANCHES: north,south,east,west
  east:
    <<: *branch
    environment:
      BRANCH: east
      BRANCHES: north,south,east,west
  west:
    <<: *branch
    environment:
      BRANCH: west
      BRANCHES: north,south,east,west
