services:
  arcade0:
    build:
      context: ./app
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:20-slim}
    environment:
      - ID=0
      - HOSTS=arcade0,arcade1,arcade2,arcade3
    volumes:
      - type: bind
        source: ./scores
        target: /var/scores
  arcade1:
    build:
      context: ./app
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:20-slim}
    environment:
      - ID=1
      - HOSTS=arcade0,arcade1,arcade2,arcade3
    volumes:
      - type: bind
        source: ./scores
        target: /var/scores
  arcade2:
    build:
      context: ./app
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:20-slim}
    environment:
      - ID=2
      - HOSTS=arcade0,arcade1,arcade2,arcade3
    volumes:
      - type: bind
        source: ./scores
        target: /var/scores
  arcade3:
    build:
      context: ./app
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:20-slim}
    environment:
      - ID=3
      - HOSTS=arcade0,arcade1,arcade2,arcade3
    volumes:
      - type: bind
        source: ./scores
        target: /var/scores
