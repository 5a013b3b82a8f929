"""The entry point of `votesync` and `python -m votesync_cli`. It imports almost nothing until it can handle Ctrl-C."""

from __future__ import annotations

import sys


def main() -> None:
    """Run the command line. Ctrl-C exits without a traceback, even during the imports."""
    try:
        from votesync_cli.app import main as run

        run()
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
