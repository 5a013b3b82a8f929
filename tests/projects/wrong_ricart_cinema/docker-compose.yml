version: "3.8"
services:
  kiosk1:
    build:
      context: kiosk
      args:
        COMPILER: ${GCC_IMAGE:-gcc:12}
    command: ["1", "3"]
    volumes:
      - ./hall:/hall
  kiosk2:
    build:
      context: kiosk
      args:
        COMPILER: ${GCC_IMAGE:-gcc:12}
    command: ["2", "3"]
    volumes:
      - ./hall:/hall
  kiosk3:
    build:
      context: kiosk
      args:
        COMPILER: ${GCC_IMAGE:-gcc:12}
    command: ["3", "3"]
    volumes:
      - ./hall:/hall
