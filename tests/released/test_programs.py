"""Programs and tests in Python that were written for a released version still run, unchanged."""

import subprocess
import sys

import pytest

from tests.released.replay import HERE


def run(*words, directory):
    done = subprocess.run([sys.executable, *words], cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(words)} worked with the release:\n{done.stdout}{done.stderr}"


def test_a_program_that_uses_cluster_and_client(tmp_path):
    run(str(HERE / "549f58a" / "program.py"), directory=tmp_path)


def test_a_program_that_imports_votesync(tmp_path):
    run(str(HERE / "229abfe" / "program.py"), directory=tmp_path)


@pytest.mark.long
def test_tests_that_use_the_fixture(tmp_path):
    file = HERE / "549f58a" / "with_pytest.py"
    run(
        "-m",
        "pytest",
        "-q",
        "-p",
        "no:cacheprovider",
        "-c",
        "/dev/null",
        "--rootdir",
        str(tmp_path),
        str(file),
        directory=tmp_path,
    )
