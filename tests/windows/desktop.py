"""What Docker Desktop does on Windows, in front of this machine's engine: a port, and mounts by drive letter."""

import contextlib
import re
import socket
import threading

ENGINE = "/var/run/docker.sock"
_SOURCE = re.compile(rb'(?<="Source": ")Z:(?:[^"\\]|\\\\)*')  # Wine's drive Z: is the root of this machine


def _as_here(data):
    """The same request with the paths of this machine, and as long: `Z:\\\\tmp` in JSON becomes `////tmp`."""
    return _SOURCE.sub(lambda path: path[0].replace(b"Z:", b"//").replace(b"\\\\", b"//"), data)


def _as_in_wsl(data):
    """The same for an engine that has no drive letters, and finds drive Z: at /z."""
    return data.replace(b'"Source": "/z/', b'"Source": "///')


def _pump(source, target, changed):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 20):
            target.sendall(changed(data))
        target.shutdown(socket.SHUT_WR)


def _serve(client, changed):
    with client, socket.socket(socket.AF_UNIX) as engine:
        engine.connect(ENGINE)
        asking = threading.Thread(target=_pump, args=(client, engine, changed), daemon=True)
        asking.start()
        _pump(engine, client, bytes)
        asking.join()


@contextlib.contextmanager
def desktop(*, has_drives=True):
    """The value of DOCKER_HOST; only this machine can connect."""
    changed = _as_here if has_drives else _as_in_wsl
    with socket.create_server(("127.0.0.1", 0)) as server:

        def accept():
            with contextlib.suppress(OSError):  # closed
                while True:
                    threading.Thread(target=_serve, args=(server.accept()[0], changed), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        yield f"tcp://127.0.0.1:{server.getsockname()[1]}"
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)
