x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  servidor0:
    build: *build
    container_name: servidor0
    environment:
      - MEU_ID=0
      - SERVIDORES=servidor0,servidor1,servidor2
      - PORTA_CLIENTE=8000
      - PORTA_CLUSTER=9000
    volumes:
      - ./shared_data:/app/shared_data

  servidor1:
    build: *build
    container_name: servidor1
    environment:
      - MEU_ID=1
      - SERVIDORES=servidor0,servidor1,servidor2
      - PORTA_CLIENTE=8000
      - PORTA_CLUSTER=9000
    volumes:
      - ./shared_data:/app/shared_data

  servidor2:
    build: *build
    container_name: servidor2
    environment:
      - MEU_ID=2
      - SERVIDORES=servidor0,servidor1,servidor2
      - PORTA_CLIENTE=8000
      - PORTA_CLUSTER=9000
    volumes:
      - ./shared_data:/app/shared_data

  cliente0:
    build: *build
    container_name: cliente0
    command: python3 client.py 0 servidor0 8000 stay
    depends_on: [servidor0]

  cliente1:
    build: *build
    container_name: cliente1
    command: python3 client.py 1 servidor1 8000 stay
    depends_on: [servidor1]

  cliente2:
    build: *build
    container_name: cliente2
    command: python3 client.py 2 servidor2 8000 stay
    depends_on: [servidor2]
