"""Runs many command lines in one Python for Windows, which takes seconds to start: a JSON object for each on stdout.

Their output goes to files with the encoding that a pipe has on Windows.
"""

import contextlib
import json
import sys
import tempfile
import time
import traceback
from pathlib import Path
from unittest import mock


def run(words, stdin=""):
    """Run `votesync` with these words."""
    from votesync_cli.__main__ import main

    code = 0
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        names = ("given", "out", "err")
        given, out, err = (stack.enter_context((directory / name).open("w+", encoding="cp1252")) for name in names)
        given.buffer.write(stdin.encode())
        given.seek(0)
        with mock.patch.multiple(sys, argv=["votesync", *words], stdin=given, stdout=out, stderr=err):
            try:
                main()
            except SystemExit as ended:
                code = ended.code
            except BaseException:  # noqa: BLE001  # whatever it is, the test shall see it
                traceback.print_exc()
        outputs = []
        for stream in (out, err):
            stream.flush()
            stream.buffer.seek(0)
            outputs.append(stream.buffer.read().decode("cp1252", "backslashreplace"))
    return {"words": words, "code": code, "out": outputs[0], "err": outputs[1], "seconds": round(time.monotonic() - began, 1)}


def main():
    """Read the command lines from a file: a list of words each, where the last may be what stdin has."""
    tempfile.tempdir = str(Path.cwd())  # on the only drive that the engine sees
    for words, stdin in json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")):
        print(json.dumps(run(words, stdin)), flush=True)


if __name__ == "__main__":
    main()
