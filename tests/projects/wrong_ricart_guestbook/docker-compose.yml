version: "3.8"

x-guest: &guest
  image: ${NODE_IMAGE:-node:20-slim}
  init: true
  command: node /code/guest.js
  volumes:
    - ./guest.js:/code/guest.js
    - ./shared:/shared

services:
  guest1:
    <<: *guest
    environment: { GUEST_ID: 1 }
  guest2:
    <<: *guest
    environment: { GUEST_ID: 2 }
  guest3:
    <<: *guest
    environment: { GUEST_ID: 3 }
