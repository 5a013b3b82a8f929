"""Calls a function in a second Python process, so that long work uses another core.

`multiprocessing` does not fit: it runs the user's script again if that uses `Cluster`, and it unpickles the result
(invariant 51). Here the arguments and the result are JSON, and are checked against the annotations of the function.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
import tempfile
from array import array
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from subprocess import PIPE
from typing import Any, TypeVar, cast, get_type_hints

import msgspec

from node_runtime import platform
from votesync_cli.errors import EnvironmentFault
from votesync_cli.programs import start_program

_Result = TypeVar("_Result")


@contextlib.contextmanager
def call_in_second_process(function: Callable[..., _Result], *arguments: object) -> Iterator[Callable[[], _Result]]:
    """Start the call, and yield a function that waits for its result. The process ends with the block at the latest.

    Raises: OSError. The yielded function raises EnvironmentFault if the call has failed.
    """

    def wait_for_result() -> _Result:
        _, errors = process.communicate()
        if process.returncode:
            reason = errors.decode(errors="replace").strip().rpartition("\n")[2] or f"exit code {process.returncode}"
            raise EnvironmentFault(f"A second process of votesync has failed: {reason}.", "Repeat the command.")
        answer.seek(0)
        return cast(_Result, _decode(json.load(answer), get_type_hints(function)["return"]))

    command = [sys.executable, "-P", "-m", __name__, function.__module__, function.__name__]
    environment = {**os.environ, "PYTHONPATH": platform.python_path(os.environ.get("PYTHONPATH", ""))}
    # With a pipe for the answer, the process would keep its memory until the caller asks for the result.
    with tempfile.TemporaryFile() as request, tempfile.TemporaryFile() as answer:
        request.write(_encode(arguments).encode())
        request.seek(0)
        with start_program(command, stdin=request, stdout=answer, stderr=PIPE, env=environment) as process:
            try:
                yield wait_for_result
            finally:
                process.kill()


def _encode(value: object) -> str:
    """Return ASCII. Unlike msgspec's encoder, that of `json` accepts a path that is not valid Unicode."""
    return json.dumps(
        msgspec.to_builtins(value, enc_hook=lambda other: list(other) if isinstance(other, array) else os.fspath(other))
    )


def _decode(value: object, annotation: Any) -> Any:
    return msgspec.convert(value, annotation, str_keys=True, dec_hook=lambda _, text: Path(text))


def _serve(module: str, name: str) -> None:
    function = getattr(import_module(module), name)
    arguments = map(_decode, json.load(sys.stdin), get_type_hints(function).values())
    sys.stdout.write(_encode(function(*arguments)))


if __name__ == "__main__":
    _serve(*sys.argv[1:])
