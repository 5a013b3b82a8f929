"""What released versions stored, and how to give today's version the commands of the last one.

Each directory beside this file is named after a commit, whose version wrote what is in it. It is never regenerated.
"""

import tarfile
from functools import cache
from pathlib import Path

import typer

from votesync_cli.commands.app import app, load_command

HERE = Path(__file__).parent


def unpack(name, target):
    """A stored project such as `549f58a/copies`, in a directory of its own."""
    with tarfile.open(HERE / f"{name}.tar.gz") as tar:
        tar.extractall(target, filter="tar")
    return target / name.rpartition("/")[2]


def fields(rows):
    """The paths in JSON values and their types: `.nodes[].id`. Those in a vote-log event begin with its name."""
    found = {}

    def walk(value, path):
        found.setdefault(path, set()).add("num" if type(value) in (int, float) else type(value).__name__)
        if isinstance(value, dict):
            for key, inner in value.items():
                walk(inner, f"{path.rstrip('.')}.{'<n>' if key.isdigit() else key}")
        elif isinstance(value, list):
            for inner in value:
                walk(inner, f"{path}[]")

    for row in rows:
        walk(row, f"{row.get('event', '')}.")
    return {path: sorted(kinds) for path, kinds in sorted(found.items())}


@cache
def find_command(*names):
    """Click's command for `votesync`, a command, or a subcommand, with the context in which it is called."""
    if not names:
        command = typer.main.get_command(app)
    elif len(names) == 1:
        command = load_command(names[0])
    else:
        command = _inner(*names)
    parent = find_command(*names[:-1])[1] if names else None
    settings = {"parent": parent, "info_name": names[-1] if names else "votesync", **command.context_settings}
    return command, command.context_class(command, **settings)


def _inner(*names):
    return find_command(*names[:-1])[0].commands[names[-1]]


def parse(words):
    """Read a command line as `votesync` does, without running it.

    Raises: click's UsageError where a word is refused.
    """
    names = []
    rest = list(words)
    while True:
        command, parent = find_command(*names)
        context = command.make_context(names[-1] if names else "votesync", rest, parent=parent.parent)
        rest = [*context._protected_args, *context.args]
        if not hasattr(command, "commands"):
            return
        names.append(rest.pop(0))
