ARG GCC_IMAGE
FROM ${GCC_IMAGE}
WORKDIR /app
COPY terminal.cpp .
RUN g++ -std=c++17 -Wall -pthread terminal.cpp -o terminal
CMD ["./terminal"]
