services:
  judge0:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    init: true
    environment:
      JUDGE_ID: "0"
    volumes:
      - "./race:/race"
  judge1:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    init: true
    environment:
      JUDGE_ID: "1"
    volumes:
      - "./race:/race"
  judge2:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    init: true
    environment:
      JUDGE_ID: "2"
    volumes:
      - "./race:/race"
  judge3:
    build:
      context: .
      args:
        GCC_IMAGE: ${GCC_IMAGE:-gcc:12}
    init: true
    environment:
      JUDGE_ID: "3"
    volumes:
      - "./race:/race"
