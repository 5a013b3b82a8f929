"""Runs commands in the version of votesync on PYTHONPATH, all in one process, which saves starting an interpreter for each.

It reads a JSON list of [directory, words] from standard input, and prints a JSON list of [exit code, stdout, stderr].
"""

import contextlib
import json
import sys
import tempfile

from votesync_cli.commands.app import main


def run_command(directory, words):
    sys.argv = ["votesync", *words]
    code = 0
    with tempfile.TemporaryFile("w+", encoding="utf-8") as out, tempfile.TemporaryFile("w+", encoding="utf-8") as err:
        with contextlib.chdir(directory), contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            try:
                main()
            except SystemExit as ended:
                code = ended.code or 0
        out.seek(0)
        err.seek(0)
        return code, out.read(), err.read()


if __name__ == "__main__":
    print(json.dumps([run_command(directory, words) for directory, words in json.load(sys.stdin)]))
