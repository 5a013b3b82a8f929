"""What a version offers to programs in Python: the names of docs/reference/python-api.md, with their parameters.

Run with a release first in PYTHONPATH, `offered.py python` prints its `python-names.json`, and `offered.py options` its
`cli-options.json`.
"""

import ast
import functools
import importlib
import inspect
import json
import re
import sys
from dataclasses import fields, is_dataclass

MODULES = ("votesync_cli.lab.cluster", "votesync_cli.lab.pytest_plugin", "votesync_cli.errors")  # all that they define
NAMES = (  # what the page imports, and what no annotation names: the parts of a page, and `Load.clients`
    "votesync_cli:Cluster",
    "votesync_cli.lab.cluster_settings:ClusterSettings",
    "node_runtime.client.credentials:read_access",
    "votesync_cli.result:Table",
    "node_runtime.protocol.config:LoadConfig",
    "node_runtime.protocol.config:Address",
    "node_runtime.client.history:History",
)
CLIENT = (
    "open",
    "open_async",
    "Log",
    "AsyncLog",
    "LogHandler",
    "Entry",
    "NotWritten",
    "Unknown",
    "NoClusterError",
    "LogReplaced",
    "ClientError",
    "AccessError",
    "ClientProtocolError",
    "Closed",
    "Timeout",
    "ReadUnavailable",
    "ReadDenied",
)
# Members that the library's own parts call on each other. They have no underscore, but no page has ever named them.
UNDOCUMENTED = {"AsyncLog": {"writer", "locator"}}
OURS = ("votesync.", "votesync_cli.", "node_runtime.")


@functools.cache  # `getsource` parses the whole module
def list_attributes(owner):
    """The names of a class without an underscore: its own and inherited ones, fields, and what its `__init__` sets."""
    names = set()
    for base in (base for base in owner.__mro__ if base.__module__.startswith(OURS)):
        names |= {*vars(base), *inspect.get_annotations(base)}
        names |= {*re.findall(r"self\.(\w+)(?::[^=\n]+)? = ", inspect.getsource(base))}
    return sorted(name for name in names if not name.startswith("_") or re.fullmatch(r"__a?(enter|exit|iter)__", name))


def members(owner):
    """The attributes of a class that the manual lists."""
    return [name for name in list_attributes(owner) if name not in UNDOCUMENTED.get(owner.__name__, ())]


def parameters(value):
    """Those of a function or class, as it is written down but without types: `["text", "node=", "*", "timeout="]`."""
    if not (inspect.isroutine(value) or (inspect.isclass(value) and inspect.isfunction(value.__init__))):
        return []
    bare = [
        one.replace(annotation=one.empty, default=one.empty if one.default is one.empty else ...)
        for one in inspect.signature(value).parameters.values()
    ]
    return [word for word in str(inspect.Signature(bare))[1:-1].replace("Ellipsis", "").split(", ") if word]


def _results(value):
    """Our classes that a function returns, or that a field of a class holds."""
    value = getattr(value, "fget", value)
    hints = getattr(value, "__annotations__", {})
    if inspect.isroutine(value):
        hints = {"return": hints.get("return")}
    elif is_dataclass(value):
        hints = {field.name: field.type for field in fields(value) if not field.name.startswith("_")}
    scope = vars(sys.modules.get(getattr(value, "__module__", ""), sys))
    named = (scope.get(word) for word in re.findall(r"\w+", str(list(hints.values()))))
    return [f"{one.__module__}:{one.__name__}" for one in named if inspect.isclass(one) and one.__module__.startswith(OURS)]


def _defined(module):
    """The public names that a module defines itself."""
    for statement in ast.parse(inspect.getsource(importlib.import_module(module))).body:
        for target in getattr(statement, "targets", [getattr(statement, "target", statement)]):
            if not (name := getattr(target, "name", getattr(target, "id", "_"))).startswith("_"):
                yield f"{module}:{name}"


def offered():
    """`module:Class.member` -> its parameters."""
    todo = [*NAMES, *(name for module in MODULES for name in _defined(module))]
    todo += [f"votesync:{name}" for name in CLIENT]
    names = {}
    for name in todo:  # grows meanwhile
        if name not in names:
            module, _, attribute = name.partition(":")
            value = getattr(importlib.import_module(module), attribute)
            inner = {member: getattr(value, member, None) for member in members(value)} if inspect.isclass(value) else {}
            names |= {name: parameters(value)} | {f"{name}.{member}": parameters(one) for member, one in inner.items()}
            todo += [result for one in (value, *inner.values()) for result in _results(one)]
    options = importlib.import_module("votesync_cli.lab.cluster").ClusterOptions  # `Cluster` passes further keywords on to this
    return names | {"options": [f"{option.name}=" for option in options.parameters()]}


def list_options():
    """Return the options of each command and subcommand; `/` stands for `votesync` itself."""
    import typer

    from votesync_cli.commands import app

    root = typer.main.get_command(app.app)
    parent = root.context_class(root, **root.context_settings)
    todo = [("/", root), *((name, app.load_command(name)) for name in app.COMMANDS)]
    options = {}
    for name, command in todo:  # grows meanwhile
        context = command.context_class(command, parent=parent, **command.context_settings)
        flags = (sorted([*param.opts, *param.secondary_opts]) for param in command.get_params(context))
        options[name] = sorted(" ".join(words) for words in flags if words[0].startswith("-"))
        if name != "/":
            todo += [(f"{name} {inner}", subcommand) for inner, subcommand in getattr(command, "commands", {}).items()]
    return options


if __name__ == "__main__":
    found = {"python": offered, "options": list_options}[sys.argv[1]]()
    print("{\n" + ",\n".join(f" {json.dumps(name)}: {json.dumps(words)}" for name, words in sorted(found.items())) + "\n}")
