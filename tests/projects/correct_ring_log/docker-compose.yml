services:
  r0:
    image: ${GCC_IMAGE:-gcc:12}
    command: sh -c "gcc -o /tmp/ring /app/ring.c && exec /tmp/ring"
    environment: {ID: "0"}
    volumes: ["./src:/app:ro", "./out:/out"]
  r1:
    image: ${GCC_IMAGE:-gcc:12}
    command: sh -c "gcc -o /tmp/ring /app/ring.c && exec /tmp/ring"
    environment: {ID: "1"}
    volumes: ["./src:/app:ro", "./out:/out"]
  r2:
    image: ${GCC_IMAGE:-gcc:12}
    command: sh -c "gcc -o /tmp/ring /app/ring.c && exec /tmp/ring"
    environment: {ID: "2"}
    volumes: ["./src:/app:ro", "./out:/out"]
  r3:
    image: ${GCC_IMAGE:-gcc:12}
    command: sh -c "gcc -o /tmp/ring /app/ring.c && exec /tmp/ring"
    environment: {ID: "3"}
    volumes: ["./src:/app:ro", "./out:/out"]
