"""The code of released versions, from the history of this checkout."""

import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

import pytest

from tests.support.ports import RESERVED

ROOT = Path(__file__).resolve().parents[2]
# Patterns, since the package `votesync` exists only from 0.2.0 on. A standalone project gets a copy of the license.
PRODUCT = ("node_runtime", "votesync*", "templates", "LICENSE")


def code_of(version, place):
    """The code as it was released; skips the test where the history is missing."""
    packed = subprocess.run(["git", "archive", version, *PRODUCT], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode:
        pytest.skip(f"this copy of the project has no history back to {version}")
    with tarfile.open(fileobj=BytesIO(packed.stdout)) as archive:
        archive.extractall(place, filter="data")
    # These versions do not see the ports that today's has reserved for other tests, so they begin their search elsewhere.
    for path in (place / "votesync_cli" / "engines").rglob("*.py"):
        path.write_bytes(path.read_bytes().replace(b"candidates = range(port,", b"candidates = range(%d," % RESERVED.start))
    return place
