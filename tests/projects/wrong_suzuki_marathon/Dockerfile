ARG GCC_IMAGE
FROM ${GCC_IMAGE}
WORKDIR /judge
COPY src/ .
RUN gcc -std=gnu11 -Wall -O1 judge.c net.c -o judge -lpthread
CMD ["/judge/judge"]
