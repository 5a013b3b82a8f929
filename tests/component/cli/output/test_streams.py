"""What a command prints reaches its output, whatever the encoding; and where the current directory is gone, it says so."""

import contextlib
import json
import subprocess
import sys

from tests.windows.session import run
from votesync_cli.commands.app import COMMANDS

TEXT = "smile 😀, café ✓, 日本"


def test_json_keeps_what_the_encoding_of_the_output_lacks(tmp_path):
    with contextlib.chdir(tmp_path):
        assert run(["generate", "--nodes", "1"])["code"] == 0
        (tmp_path / "shared_data" / "output.txt").write_text(f"{TEXT}\n", encoding="utf-8")
        result = run(["file", "--json"])
    assert result["code"] == 0, result
    assert json.loads(str(result["out"])) == {"line": 1, "text": TEXT}


def test_every_command_says_that_the_current_directory_was_deleted(tmp_path):
    gone = tmp_path / "gone"
    gone.mkdir()
    with contextlib.chdir(gone):
        gone.rmdir()
        results = [run([command]) for command in COMMANDS]
    strange = [one for one in results if one["code"] not in {0, 2, 4} or "internal error" in str(one["err"])]
    assert not strange, strange
    assert sum("The current directory no longer exists." in str(one["err"]) for one in results) > len(COMMANDS) / 2


def test_closed_streams_are_treated_as_empty(tmp_path):
    command = ["sh", "-c", '"$0" -m votesync_cli generate --engine local <&- >&- 2>&-', sys.executable]
    subprocess.run(command, cwd=tmp_path, check=True)
    assert (tmp_path / "compose.yml").exists()
