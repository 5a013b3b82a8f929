"""Copies this checkout, as a user gets it from git."""

import shutil
import subprocess

from tests.e2e.local.tour import ROOT


def clone(target):
    """What git has of this directory, with its changes."""
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=True, text=True).stdout
    for name in filter(None, listed.split("\0")):
        if (ROOT / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, target / name)
