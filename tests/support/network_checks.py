"""Small socket programs that must give the same results with and without the links. Also a node: see `main`."""

import json
import os
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

NOTES = 300
EXPECTED = {
    "callers_of_a_busy_node": ["go"] * 6,
    "a_connection_per_message": [str(number) for number in range(NOTES)],
    "lines_in_one_send": "echo 1\n2\n3\n",
    "datagram_from_any_port": ["ping", True],
    "empty_connections": 0,
}


def serve(listener, udp):
    """Handle one connection at a time, with one `recv` each, until the sockets are shut down."""
    threading.Thread(target=echo_datagrams, args=(udp,), daemon=True).start()
    notes = []
    empty = 0
    while True:
        try:
            connection, _ = listener.accept()
        except OSError:
            return
        with connection:
            request = connection.recv(999).decode()
            word, _, rest = request.partition(" ")
            empty += not request
            if word == "note":
                notes.append(rest)
            elif word == "busy":
                time.sleep(float(rest))
            elif request:
                answers = {"notes": notes, "empty": empty, "ask": "go", "echo": request}
                connection.sendall(json.dumps(answers[word]).encode())
                notes = []


def echo_datagrams(udp):
    while True:
        try:
            data, sender = udp.recvfrom(999)
            udp.sendto(data, sender)
        except OSError, TypeError:
            return


def listen(host, port):
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind((host, port))
    return socket.create_server((host, port), backlog=1), udp


def tell(address, text):
    with socket.create_connection(address) as connection:
        connection.sendall(text.encode())


def ask(address, text):
    with socket.create_connection(address) as connection, connection.makefile() as answer:
        connection.sendall(text.encode())
        return json.load(answer)


def callers_of_a_busy_node(address):
    tell(address, "busy 2.5")
    with ThreadPoolExecutor(6) as pool:
        return list(pool.map(ask, [address] * 6, ["ask"] * 6))


def a_connection_per_message(address):
    for number in range(NOTES):
        tell(address, f"note {number}")
        time.sleep(0.002)  # without the links, each overflow of the backlog costs a second
    return ask(address, "notes")


def lines_in_one_send(address):
    return ask(address, "echo 1\n2\n3\n")


def datagram_from_any_port(address):
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(30)
        udp.sendto(b"ping", address)
        data, sender = udp.recvfrom(999)
    return [data.decode(), sender == (socket.gethostbyname(address[0]), address[1])]


def empty_connections(address):
    return ask(address, "empty")


def try_to_connect(address):
    try:
        with socket.create_connection(address, timeout=1) as connection:
            connection.sendall(b"busy 0")
    except OSError as error:
        return type(error).__name__
    return "connected"


def main():
    """Serve at this node's own entry in PEERS, and run `CHECK NODE` or `CHECK HOST:PORT` from the arguments of `exec`."""
    peers = [peer.partition("=")[2] for peer in os.environ["PEERS"].split(",")]
    check, target = sys.argv[1:] or ("", os.environ["ID"])
    host, _, port = (peers[int(target)] if target.isdigit() else target).partition(":")
    if check:
        print(json.dumps(globals()[check]((host, int(port)))))
    else:
        serve(*listen(host, int(port)))


if __name__ == "__main__":
    main()
