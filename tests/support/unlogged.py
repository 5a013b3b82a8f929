"""Finds the code of the command line that the debug log would miss."""

import ast
import re
from collections.abc import Iterable, Iterator

# Each pattern of names, and the only module that may call or import them.
OWNERS = {
    r"subprocess\.(run|Popen|call|check_\w+|get\w*output)|psutil\.Popen|asyncio\.create_subprocess_\w+": "programs",
    r"os\.(system|popen|exec\w+|spawn\w+|posix_spawnp?)": "programs",
    r"(docker\.)?(APIClient|DockerClient)|docker\.from_env": "logged_client",
}
# These end a wait or a command, and are no errors.
NO_ERRORS = {"KeyboardInterrupt", "OutputClosed", "BlockingIOError", "queue.Empty", "queue.Full"}
MAY_SUPPRESS = (
    "votesync_cli/support/debug_log",
    "votesync_cli/output/streams",  # the log is written through it
    "votesync_cli/cluster/engines/local/time_recorder",  # a program of its own, which imports only the standard library
    "votesync_cli/chaos/slow/lease_holder",  # the same
    "votesync_cli/chaos/slow/tracer_program",  # the same
    # Decoders, which try each line in several ways. That a line is invalid is their result.
    "votesync_cli/evidence/votelog/",
    "votesync_cli/support/jsonlines",
    "votesync_cli/verify/",
)


def find_unlogged_calls(nodes: Iterable[ast.AST], file: str) -> Iterator[int]:
    """Yield each line that starts a program or connects to an engine by itself."""
    for node in nodes:
        for name in _list_used_names(node):
            if any(re.fullmatch(pattern, name) and not file.endswith(owner) for pattern, owner in OWNERS.items()):
                yield node.lineno


def find_unlogged_errors(nodes: Iterable[ast.AST]) -> Iterator[ast.AST]:
    """Yield each `contextlib.suppress` of an error, and each `except` that may drop its error without logging it."""
    for node in nodes:
        if isinstance(node, ast.Call) and _list_used_names(node) in (["contextlib.suppress"], ["suppress"]):
            if not NO_ERRORS.issuperset(map(ast.unparse, node.args)):
                yield node
        elif isinstance(node, ast.ExceptHandler) and _may_drop_error(node):
            yield node


def _list_used_names(node: ast.AST) -> list[str]:
    match node:
        case ast.Call(func=ast.Name(id=name)) | ast.ClassDef(bases=[ast.Name(id=name)]):
            return [name]
        case ast.Call(func=ast.Attribute(value=ast.Name(id=module), attr=name)):
            return [f"{module}.{name}"]
        case ast.ImportFrom(module=module, names=names):
            return [f"{module}.{alias.name}" for alias in names]
    return []


def _may_drop_error(handler: ast.ExceptHandler) -> bool:
    if ast.unparse(handler.type) in NO_ERRORS or "log_suppressed_error()" in ast.unparse(handler):
        return False
    kinds = {type(node) for node in ast.walk(handler)}
    if ast.Raise not in kinds:
        return handler.name is None  # an error that has a name is taken to be reported
    return not isinstance(handler.body[-1], ast.Raise) or bool(kinds & {ast.Return, ast.Continue, ast.Break})
