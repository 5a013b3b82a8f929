version: "3.7"

x-common: &common
  build:
    context: .
    args:
      GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
  init: true
  volumes:
    - ./tower:/mnt/tower:rw

services:
  terminal1:
    <<: *common
    environment:
      TERMINAL: "1"
  terminal2:
    <<: *common
    environment:
      TERMINAL: "2"
  terminal3:
    <<: *common
    environment:
      TERMINAL: "3"
  terminal4:
    <<: *common
    environment:
      TERMINAL: "4"
  terminal5:
    <<: *common
    environment:
      TERMINAL: "5"
