"""Runs `votesync test` once on each solution here: python -m tests.solutions [--jobs 2] [--seed 0] [NAME ...]

It needs Docker with Compose. The exit code is 1 unless each correct solution passes, and three of four wrong ones fail.
"""

import shutil
import sys
from pathlib import Path

from tests.support.solution_runs import measure

HERE = Path(__file__).parent
MESSAGES_OF_CLIENT = 20  # in place of 50, which take twice as long


def copy_solution(name, directory):
    shutil.copytree(HERE / "common", directory)
    shutil.copytree(HERE / name, directory, dirs_exist_ok=True)
    client = directory / "client.py"
    client.write_text(client.read_text("utf-8").replace("range(50)", f"range({MESSAGES_OF_CLIENT})"), "utf-8")
    return MESSAGES_OF_CLIENT * (directory / "docker-compose.yml").read_text("utf-8").count("client.py")


if __name__ == "__main__":
    sys.exit(measure(__doc__, [path.parent.name for path in HERE.glob("*/docker-compose.yml")], copy_solution, 0.75))
