version: "3.8"
services:
  sync1: {build: ., init: true, command: sh sync.sh, environment: [MEU_ID=1], volumes: ["./shared_data:/dados", "./fila:/fila"]}
  sync2: {build: ., init: true, command: sh sync.sh, environment: [MEU_ID=2], volumes: ["./shared_data:/dados", "./fila:/fila"]}
  cli1: {build: ., init: true, command: sh client.sh, environment: [MEU_ID=1], volumes: ["./fila:/fila"]}
  cli2: {build: ., init: true, command: sh client.sh, environment: [MEU_ID=2], volumes: ["./fila:/fila"]}
