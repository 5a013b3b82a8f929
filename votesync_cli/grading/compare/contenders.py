"""Lists the nodes to compare: votesync's own and the user's, with the cost per entry that their docstrings state."""

import ast
import os
import re
import shlex
from collections.abc import Sequence
from pathlib import Path

from votesync_cli.grading.compare.results import Contender
from votesync_cli.support.debug_log import log_suppressed_error

BUILTIN_NODE = Contender("votesync", None, "4 N a round")
_THEORY = re.compile(r"^Messages for an entry: ([^,.;\n]+)", re.MULTILINE)


def list_contenders(nodes: Sequence[str]) -> tuple[Contender, ...]:
    """Return votesync's own node, followed by these programs. A Python file stands for the command that runs it."""
    by_name = {BUILTIN_NODE.name: BUILTIN_NODE}
    for node in nodes:
        is_file = node.endswith(".py") and Path(node).is_file()
        words = ["python", node] if is_file else shlex.split(node.replace(os.sep, "/"))
        program = Path(next((word for word in words if word.endswith(".py")), words[-1]))
        name = program.stem
        while name in by_name:
            name += "'"
        by_name[name] = Contender(name, shlex.join(words), read_stated_cost(program))
    return tuple(by_name.values())


def read_stated_cost(program: Path) -> str:
    """Return the messages per entry that a Python file's docstring states, or "" if it does not say."""
    try:
        docstring = ast.get_docstring(ast.parse(program.read_bytes()))
    except OSError, SyntaxError, ValueError:
        log_suppressed_error()
        return ""
    match = _THEORY.search(docstring or "")
    return match[1] if match else ""
