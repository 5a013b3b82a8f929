"""Compares a text with its snapshot in snapshots/. Set `UPDATE_SNAPSHOTS=1` to rewrite the snapshots."""

import os
from pathlib import Path

from votesync_cli.output.advice import COMMAND_PATTERN

SNAPSHOT_DIR = Path(__file__).parents[1] / "unit" / "snapshots"


def assert_matches(name: str, text: str) -> None:
    """Assert that `text` equals the snapshot `name`."""
    path = SNAPSHOT_DIR / f"{name}.txt"
    if os.environ.get("UPDATE_SNAPSHOTS"):
        path.write_text(text, encoding="utf-8")
    assert path.exists(), f"{path.name} is missing: run again with UPDATE_SNAPSHOTS=1 and read what it writes"
    assert text == path.read_text(encoding="utf-8"), f"{path.name} differs: if it should, run with UPDATE_SNAPSHOTS=1"


def assert_view_matches(name, render):
    """Assert that a view fits narrow and wide terminals, and matches its snapshot at 80 columns.

    `render` takes the width. A line with nothing but a command may be longer, since the terminal wraps it without a newline.
    """
    for width in (60, 80, 120):
        lines = [line for line in render(width).splitlines() if not COMMAND_PATTERN.fullmatch(f"  {line.strip(' .,;:')}", 2)]
        assert max(map(len, lines)) <= width
    assert_matches(f"{name}_80", render(80))
