"""Requests and answers over TCP, one line of JSON each."""

import json
import socket
import threading
import time


def connect(host, port):
    while True:
        try:
            return socket.create_connection((host, port))
        except OSError:
            time.sleep(0.5)  # the other container has not started yet


def exchange(connection, request):
    connection.sendall(json.dumps(request).encode() + b"\n")
    with connection.makefile() as answers:
        return json.loads(answers.readline())


def call(host, port, request, timeout=None):
    with connect(host, port) as connection:
        connection.settimeout(timeout)
        return exchange(connection, request)


def serve(port, handler):
    """Answer each request with what the handler returns, in one thread for each connection."""
    server = socket.create_server(("0.0.0.0", port))

    def answer_requests(connection):
        with connection, connection.makefile() as requests:
            for line in requests:
                connection.sendall(json.dumps(handler(json.loads(line))).encode() + b"\n")

    while True:
        connection, _ = server.accept()
        start_thread(answer_requests, connection)


def start_thread(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
