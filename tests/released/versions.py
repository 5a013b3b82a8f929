"""The code of released versions, from the history of this checkout."""

import atexit
import shutil
import subprocess
import tarfile
import tempfile
from functools import cache
from io import BytesIO
from pathlib import Path

import pytest

from tests.support.ports import RESERVED

ROOT = Path(__file__).resolve().parents[2]
# Patterns, since the package `votesync` exists only from 0.2.0 on. A standalone project gets a copy of the license.
PRODUCT = ("node_runtime", "votesync*", "templates", "LICENSE")
# The commit of each release, the oldest first. The tests that run the code of releases derive their cases from this table.
COMMITS = {
    "0.1.0": "1274c96",
    "0.1.0 with additions": "549f58a",
    "0.2.0": "229abfe",
    "0.3.0": "ee370d4",
    "0.4.0": "c070be3",
    "0.5.0": "1bf6994",
    "0.6.0": "ea60145",
    "0.7.0": "5b816d0",
    "0.8.0": "b59a5d6",
    "0.9.0": "adc70a9",
    "0.10.0": "4193494",
    "0.11.0": "f3243ea",
    "0.12.0": "f8e57ff",
    "0.13.0": "edd60bc",
    "0.14.0": "f29388f",
    "0.15.0": "5e5c6ee",
    "0.16.0": "bd30f9c",
    "0.17.0": "689299e",
    "0.18.0": "f4cb647",
    "0.19.0": "eeb9791",
    "0.20.0": "f968fd1",
    "0.21.0": "63b1f7f",
}
LAST_RELEASE = list(COMMITS)[-1]


def select_releases(first):
    """Return the commits of this release and of all later ones, by version."""
    return dict(list(COMMITS.items())[list(COMMITS).index(first) :])


@cache
def code_of(version):
    """Return a directory with the code of a commit, or skip the test where the history is missing.

    The tests of a process share it, because Python needs seconds to compile a release. They must not change it.
    """
    packed = subprocess.run(["git", "archive", version, *PRODUCT], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode:
        pytest.skip(f"this copy of the project has no history back to {version}")
    place = Path(tempfile.mkdtemp(prefix=f"votesync-{version}-"))
    atexit.register(shutil.rmtree, place)
    with tarfile.open(fileobj=BytesIO(packed.stdout)) as archive:
        archive.extractall(place, filter="data")
    # These versions do not see the ports that today's has reserved for other tests, so they begin their search elsewhere.
    for path in (place / "votesync_cli" / "engines").rglob("*.py"):
        path.write_bytes(path.read_bytes().replace(b"candidates = range(port,", b"candidates = range(%d," % RESERVED.start))
    return place
