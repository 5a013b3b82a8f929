version: "3.8"
services:
  gate0:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    command: ["gate", "0"]
    volumes:
      - ./lot/free_spaces.txt:/lot/free_spaces.txt
  gate1:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    command: ["gate", "1"]
    volumes:
      - ./lot/free_spaces.txt:/lot/free_spaces.txt
  gate2:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    command: ["gate", "2"]
    volumes:
      - ./lot/free_spaces.txt:/lot/free_spaces.txt
