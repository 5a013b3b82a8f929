"""A client as a student writes it: random timestamps, numbered messages, and no history."""

import os
import random
import socket
import time

ME = int(os.environ["NUMERO"])


def connect():
    while True:
        try:
            return socket.create_connection((os.environ["SERVIDOR"], int(os.environ["PORTA"])))
        except OSError:
            time.sleep(0.1)


def main():
    connection = connect()
    for number in range(4):
        timestamp = random.randrange(100_000, 1_000_000)
        connection.sendall(f"client {ME} time: {timestamp} - message: {number}\n".encode())
        print("message", number, connection.recv(64).decode().strip())


main()
