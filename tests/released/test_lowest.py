"""People who have older packages: votesync works with the lowest versions that pyproject.toml allows."""

import re
import subprocess
import sys
import tomllib

import pytest

from tests.released.replay import HERE

ROOT = HERE.parent.parent


@pytest.mark.long
def test_the_lowest_versions_of_all_dependencies(tmp_path):
    """The command line, `top` and a real cluster, in an environment of their own."""
    needed = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["dependencies"]
    lowest = [re.sub(r">=([\d.]+)[^;]*", r"==\1", requirement) for requirement in needed]
    tools = re.findall(r"^(?:pytest|hypothesis)==.*", (ROOT / "requirements-dev.txt").read_text(encoding="utf-8"), re.MULTILINE)
    python = tmp_path / "venv" / "bin" / "python"
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    subprocess.run([python, "-m", "pip", "install", "-qq", "--disable-pip-version-check", ROOT, *lowest, *tools], check=True)
    subjects = "cli", "doctor", "existing_file", "generate", "help", "subdirectories", "up"
    tests = [
        *(f"tests/component/cli/commands/test_{subject}.py" for subject in subjects),
        "tests/component/cli/views/top/test_top.py",
        "tests/released/test_stored.py",
    ]
    done = subprocess.run(
        [python, "-m", "pytest", "-q", "-m", "not long", *tests], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, f"with {', '.join(lowest)}:\n{done.stdout[-5000:]}{done.stderr}"
