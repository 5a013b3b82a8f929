"""Runs commands through a real named pipe, behind which a thread plays the engine, and prints what became of each."""

import json
import os
import threading

import win32file
import win32pipe
from docker import APIClient

from votesync_cli.cluster.engines.docker.exec_stream import ExecFrames, start_exec
from votesync_cli.cluster.engines.docker.execute import exec_in_container
from votesync_cli.errors import TimedOut

PIPE = f"//./pipe/votesync_test_{os.getpid()}"
ANSWERS = {"/containers/answers/exec": {"Id": "answers"}, "/containers/hangs/exec": {"Id": "hangs"}, "/json": {"ExitCode": 3}}


def create_pipe():
    limit = win32pipe.PIPE_UNLIMITED_INSTANCES
    return win32pipe.CreateNamedPipe(PIPE.replace("/", "\\"), win32pipe.PIPE_ACCESS_DUPLEX, 0, limit, 4096, 4096, 0, None)


def read_path(pipe):
    """Read a request, and return its path."""
    request = b""
    while not request.endswith(b"\r\n\r\n" if request.startswith(b"GET") else b"}"):
        request += win32file.ReadFile(pipe, 4096)[1]
    return request.split()[1].decode()


def answer(pipe):
    """Answer one request. Return whether the connection stays open."""
    path = read_path(pipe)
    if not path.endswith("/start"):
        body = json.dumps(next(value for end, value in ANSWERS.items() if path.endswith(end)))
        win32file.WriteFile(pipe, f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        return False
    win32file.WriteFile(pipe, b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
    if "hangs" in path:
        return True
    if "answers" in path:
        return False
    for stream, data in (1, win32file.ReadFile(pipe, 4096)[1].upper()), (2, b"warning"):
        win32file.WriteFile(pipe, bytes([stream, 0, 0, 0]) + len(data).to_bytes(4) + data)
    return False


def serve(listening):
    kept_open = []
    while True:
        pipe = listening
        win32pipe.ConnectNamedPipe(pipe, None)
        listening = create_pipe()
        if answer(pipe):
            kept_open.append(pipe)
        else:
            pipe.Close()


def main():
    threading.Thread(target=serve, args=(create_pipe(),), daemon=True).start()
    api = APIClient(f"npipe://{PIPE}", version="1.44")
    result = exec_in_container(api, "answers", "node", ["false"], 180)
    frames = ExecFrames()
    with start_exec(api, "echoes") as sock:  # as the tunnel of `send` does
        sock.sendall(b"hello")
        output = b"".join(map(frames.decode, iter(lambda: sock.recv(4096), b"")))
    print(result.code, output.decode(), frames.stderr.decode())
    for _ in range(3):
        try:
            exec_in_container(api, "hangs", "node", ["cat"], 0.2)
        except TimedOut as error:
            print(type(error).__name__)


if __name__ == "__main__":
    main()
