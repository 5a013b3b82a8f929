ARG COMPILER
FROM ${COMPILER}
COPY main.cpp /build/
RUN g++ -std=c++17 -Wall -pthread -o /kiosk /build/main.cpp
ENTRYPOINT ["/kiosk"]
