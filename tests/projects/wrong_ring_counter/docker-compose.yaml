version: '3.7'
services:
  node1:
    build:
      context: .
      args:
        BASE: ${NODE_IMAGE:-node:20-slim}
    environment:
      ID: 1
      SIZE: 4
    volumes:
      - ./counter.txt:/app/counter.txt
  node2:
    build:
      context: .
      args:
        BASE: ${NODE_IMAGE:-node:20-slim}
    environment:
      ID: 2
      SIZE: 4
    volumes:
      - ./counter.txt:/app/counter.txt
  node3:
    build:
      context: .
      args:
        BASE: ${NODE_IMAGE:-node:20-slim}
    environment:
      ID: 3
      SIZE: 4
    volumes:
      - ./counter.txt:/app/counter.txt
  node4:
    build:
      context: .
      args:
        BASE: ${NODE_IMAGE:-node:20-slim}
    environment:
      ID: 4
      SIZE: 4
    volumes:
      - ./counter.txt:/app/counter.txt
