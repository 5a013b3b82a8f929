x-build: &build
  context: .
  args:
    BASE_IMAGE: ${VOTESYNC_BASE_IMAGE:-python:3.15-slim}

services:
  no1:
    build: *build
    environment:
      - NO_ID=1
      - NOS=no1,no2,no3
      - PORTA=12341
      - PORTA_VOTO=12400
    volumes:
      - ./shared_data:/compartilhado

  no2:
    build: *build
    environment:
      - NO_ID=2
      - NOS=no1,no2,no3
      - PORTA=12342
      - PORTA_VOTO=12400
    volumes:
      - ./shared_data:/compartilhado

  no3:
    build: *build
    environment:
      - NO_ID=3
      - NOS=no1,no2,no3
      - PORTA=12343
      - PORTA_VOTO=12400
    volumes:
      - ./shared_data:/compartilhado

  cliente_1:
    build: *build
    command: python3 client.py 1 no1 12341

  cliente_2:
    build: *build
    command: python3 client.py 2 no2 12342

  cliente_3:
    build: *build
    command: python3 client.py 3 no3 12343
