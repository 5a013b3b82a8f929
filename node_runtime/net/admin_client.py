"""The client of a node's admin socket: `python -m node_runtime ctl …`, and `send_request` for programs.

It imports very little, because a health check starts it every second.
"""

import json
import os
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
lazy import tempfile

SOCKET_NAME = "admin.sock"
UNREACHABLE = "cannot reach a node"  # tells this client's own error from a node's refusal
MAX_REPLY = 4 * 1024 * 1024
_MAX_PATH_BYTES = 100  # bytes of a socket path that work on every system (macOS: 103, Linux: 107)
_PRIME = 2**64 - 59  # the largest 64-bit prime
_USAGE = """usage: python -m node_runtime ctl [--data-dir DIR] [--timeout SECONDS] COMMAND
  status | health | faults | heal [ID]
  fault KIND [--from IDS] [--to IDS] [--amount N] [--jitter MS] [--for-ms MS] [--seed N]
        (KIND is one of `votesync fault`, such as cut or delay, but not partition)
  '{"op": …}'   (one request as JSON)"""


class _UsageError(Exception):
    """The command line is invalid."""


def send_request(data_dir: str, request: dict[str, object], timeout: float = 5.0, root: str = "") -> dict[str, object]:
    """Send one request to the node whose journal is in `data_dir`, and return its reply.

    If the node has another root directory, `root` is the path at which this process sees it.

    Raises: OSError if no node answers within `timeout` seconds, ValueError if the reply is not from a node.
    """
    with connect(data_dir, timeout, root) as sock:
        sock.sendall(json.dumps(request).encode() + b"\n")
        reply = bytearray()
        while not reply.endswith(b"\n"):
            chunk = sock.recv(65536)
            if not chunk:
                raise ConnectionError("the node closed the connection before it answered")
            reply += chunk
            if len(reply) > MAX_REPLY:
                raise ValueError(f"the reply is longer than {MAX_REPLY} bytes")
    answer = json.loads(reply)
    if not isinstance(answer, dict):
        raise ValueError("the reply is not a JSON object")
    return answer


def socket_directory(data_dir: str) -> str:
    """Return the directory of the node's socket. Its name is a hash of `data_dir`, so that clients need not search for it.

    It is in /tmp, because `data_dir` may be shared with a virtual machine, and such directories do not support sockets.
    """
    path = os.fsencode(os.path.abspath(data_dir))
    digest = int.from_bytes(path, "big") % _PRIME
    return f"/tmp/votesync-{digest:016x}"


def connect(data_dir: str, timeout: float, root: str = "") -> socket.socket:
    """Connect to a node's socket; see `send_request`. A node that cannot use /tmp has it in `data_dir`.

    Raises: OSError.
    """
    socket_dir = root + socket_directory(data_dir)
    journal_dir = root + data_dir
    try:
        if not _is_trusted(os.lstat(socket_dir).st_uid, journal_dir):
            raise PermissionError(f"{socket_dir} belongs to another user")
        return _connect(f"{socket_dir}/{SOCKET_NAME}", timeout)
    except FileNotFoundError, ConnectionRefusedError, PermissionError:
        with suppress(FileNotFoundError), short_socket_path(journal_dir) as path:
            return _connect(path, timeout)
        raise


def _is_trusted(owner: int, data_dir: str) -> bool:
    """Return whether a directory in /tmp with this owner can be the node's. Any user could have created it first."""
    return owner in (0, os.geteuid()) or owner == os.stat(data_dir).st_uid


def _connect(path: str, timeout: float) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.settimeout(timeout)
        sock.connect(path)
    except BaseException:
        sock.close()
        raise
    return sock


@contextmanager
def short_socket_path(data_dir: str) -> Iterator[str]:
    """Yield a path to the socket in `data_dir` that fits into a socket address, however long `data_dir` is."""
    path = os.path.join(data_dir, SOCKET_NAME)
    if len(os.fsencode(path)) <= _MAX_PATH_BYTES:
        yield path
    elif os.path.isdir("/proc/self/fd"):
        directory = os.open(data_dir, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield f"/proc/self/fd/{directory}/{SOCKET_NAME}"
        finally:
            os.close(directory)
    else:
        with tempfile.TemporaryDirectory() as temporary:
            link = os.path.join(temporary, "d")
            os.symlink(os.path.abspath(data_dir), link)
            yield os.path.join(link, SOCKET_NAME)


def main(argv: list[str]) -> int:
    """Run one command and print its reply as a JSON line.

    Return 0 on success, 1 if the node refuses, is unhealthy or does not answer, and 2 for a usage error.
    """
    try:
        options, args = _parse_options(argv, {"--data-dir": str, "--timeout": float})
        request = _parse_request(args)
    except _UsageError as error:
        sys.stderr.write(f"{error}\n{_USAGE}\n")
        return 2
    data_dir = str(options.get("--data-dir") or os.environ.get("DATA_DIR") or "/data")
    timeout = options.get("--timeout", 5.0)
    assert isinstance(timeout, float)
    try:
        reply = send_request(data_dir, request, timeout)
    except (OSError, ValueError) as error:
        reply = {"ok": False, "error": f"{UNREACHABLE} in {data_dir} ({str(error) or type(error).__name__}). Is it running?"}
    sys.stdout.write(json.dumps(reply, separators=(",", ":"), ensure_ascii=False) + "\n")
    return 0 if reply.get("ok") is True else 1


def _parse_request(args: list[str]) -> dict[str, object]:
    if not args:
        raise _UsageError("missing command")
    command, *rest = args
    if command.startswith("{") and not rest:
        try:
            request = json.loads(command)
        except ValueError as error:
            raise _UsageError(f"the request is not JSON: {error}") from None
        return dict(request)
    if command in {"status", "health", "faults"} and not rest:
        return {"op": command}
    if command == "heal" and len(rest) <= 1:
        if rest:
            return {"op": "heal", "id": _parse_value("heal", rest[0], int)}
        return {"op": "heal"}
    if command == "fault":
        return _parse_fault(rest)
    raise _UsageError(f"cannot understand {' '.join(args)!r}")


def _parse_fault(args: list[str]) -> dict[str, object]:
    numbers = {"--amount": float, "--jitter": float, "--for-ms": float}
    options, rest = _parse_options(args, {"--from": _parse_ids, "--to": _parse_ids, "--seed": int, **numbers})
    if len(rest) != 1:
        raise _UsageError("a fault takes exactly one kind")
    request: dict[str, object] = {"op": "fault", "kind": rest[0]}
    for option, value in options.items():
        field = option.removeprefix("--").replace("-", "_")
        request[field] = value
    return request


def _parse_options(args: list[str], converters: dict[str, Callable[[str], object]]) -> tuple[dict[str, object], list[str]]:
    """Split `args` into options (`--name VALUE` or `--name=VALUE`) and the other arguments, which stay in order."""
    options: dict[str, object] = {}
    rest: list[str] = []
    remaining = iter(args)
    for arg in remaining:
        name, equals, value = arg.partition("=")
        if name not in converters:
            rest.append(arg)
            continue
        if not equals:
            value = next(remaining, "")
        options[name] = _parse_value(name, value, converters[name])
    return options, rest


def _parse_value(name: str, value: str, convert: Callable[[str], object]) -> object:
    try:
        return convert(value)
    except ValueError:
        raise _UsageError(f"{name} cannot be {value!r}") from None


def _parse_ids(text: str) -> list[int]:
    return [int(part) for part in text.split(",")]
