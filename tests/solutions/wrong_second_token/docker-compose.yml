x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  anel_0:
    build: *build
    networks: [cluster]
    environment:
      INDICE: 0
      NUM_NOS: 3
      PORTA_USUARIO: 6000
      PORTA_ANEL: 6001
    volumes:
      - ./shared_data:/dados

  anel_1:
    build: *build
    networks: [cluster]
    environment:
      INDICE: 1
      NUM_NOS: 3
      PORTA_USUARIO: 6000
      PORTA_ANEL: 6001
    volumes:
      - ./shared_data:/dados

  anel_2:
    build: *build
    networks: [cluster]
    environment:
      INDICE: 2
      NUM_NOS: 3
      PORTA_USUARIO: 6000
      PORTA_ANEL: 6001
    volumes:
      - ./shared_data:/dados

  usuario_0:
    build: *build
    networks: [cluster]
    command: python3 client.py 0 anel_0 6000 stay
    depends_on: [anel_0]

  usuario_1:
    build: *build
    networks: [cluster]
    command: python3 client.py 1 anel_1 6000 stay
    depends_on: [anel_1]

  usuario_2:
    build: *build
    networks: [cluster]
    command: python3 client.py 2 anel_2 6000 stay
    depends_on: [anel_2]

networks:
  cluster:
    driver: bridge
