"""The three forms of `grep` that scenarios use, for Windows, which has none: `-c`, `-o` and `-B 1`."""

import re
import sys
from pathlib import Path


def grep(option: str, pattern: str, text: str) -> list[str]:
    """Return the lines that grep would print."""
    expressions = {"-o": pattern, "-c": f".*{pattern}.*", "-B": f".*\n.*{pattern}.*"}
    matches = re.findall(expressions[option], text)
    return [str(len(matches))] if option == "-c" else matches


if __name__ == "__main__":
    content = Path(sys.argv[-1]).read_text("utf-8")
    sys.stdout.writelines(f"{line}\n" for line in grep(sys.argv[1], sys.argv[-2], content))
