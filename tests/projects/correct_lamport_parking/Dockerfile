ARG GCC_IMAGE=gcc:12
FROM ${GCC_IMAGE}
WORKDIR /src
COPY gate.c .
RUN gcc -O2 -Wall -o /usr/local/bin/gate gate.c
