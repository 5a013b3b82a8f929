"""Each call that logs an event matches the event's declaration in node_runtime/protocol/events.py.

A node checks nothing when it logs, so that a message costs no more, and so that an edited node may log what it likes.
"""

import ast
from dataclasses import MISSING, fields

import pytest

from node_runtime.protocol.events import EVENT_TYPES
from tests.support.sources import CODE, none

# The functions that log an event: the position of its name among their arguments, and the fields that they add.
LOGGERS = {
    "trace": (0, ()),
    "events.add": (0, ()),
    "_log_event": (1, ()),
    "_trace_unless_repeated": (1, ("skipped",)),
}
# The functions that pass on an event which their caller has named.
FORWARDERS = {
    "node_runtime/event_log:add",
    "node_runtime/core/election:_trace_unless_repeated",
    "node_runtime/effects:_store",
    "node_runtime/effects:execute",
}


def find_logger(call, module):
    called = ast.unparse(call.func)
    if module == "node_runtime/event_log" and called == "self.add":
        return LOGGERS["events.add"]
    return next((logger for name, logger in LOGGERS.items() if f".{called}".endswith(f".{name}")), None)


def read_call(call, position):
    """Return the name of the event and the names of its fields. What is computed is None."""
    argument = call.args[position]
    if isinstance(argument, ast.Dict):
        values = {getattr(key, "value", None): value for key, value in zip(argument.keys, argument.values, strict=True)}
        argument = values.pop("event", None)
        names = list(values)
    else:
        names = [keyword.arg for keyword in call.keywords]
    return argument.value if isinstance(argument, ast.Constant) else None, names


def describe_mismatch(name, given):
    if name is None or None in given:
        return "the event and its fields have to be written out"
    if name not in EVENT_TYPES:
        return f"{name} is not declared"
    own_fields = EVENT_TYPES[name].own_fields
    required = [field.name for field in fields(EVENT_TYPES[name]) if field.name in own_fields and field.default is MISSING]
    if unknown := [field for field in given if field not in (*own_fields, "term")]:
        return f"{name} has no field {', '.join(unknown)}"
    if missing := [field for field in required if field not in given]:
        return f"{name} needs {', '.join(missing)}"
    return ""


def find_calls(tree, module):
    """Yield the line, the event and the fields of each call that logs."""
    forwarded = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef) and f"{module}:{node.name}" in FORWARDERS:
            forwarded.update(ast.walk(node))
        elif isinstance(node, ast.Call) and (logger := find_logger(node, module)):
            position, added = logger
            name, given = read_call(node, position)
            if name is not None or node not in forwarded:
                yield node.lineno, name, [*given, *added]


def test_each_call_matches_the_declaration_of_its_event():
    files = [file for file in CODE if file.name.startswith("node_runtime/")]
    calls = [(file.name, *call) for file in files for call in find_calls(file.tree, file.name)]
    mismatches = ((module, line, describe_mismatch(name, given)) for module, line, name, given in calls)
    none((f"{module}.py:{line}: {problem}" for module, line, problem in mismatches if problem), "calls that log an event")
    # These three are built as dictionaries. If another one is missing, it is logged through a function that LOGGERS lacks.
    assert EVENT_TYPES.keys() - {name for _, _, name, _ in calls} == {"note", "state", "thinned"}


@pytest.mark.parametrize(
    ("call", "problem"),
    [
        ('core.trace("restored", last=1)', ""),
        ('core.trace("restord", last=1)', "restord is not declared"),
        ('core.trace("restored", last=1, first=0)', "restored has no field first"),
        ('self.events.add("restored")', "restored needs last"),
        ('context.trace({"event": "restored", "lsat": 1})', "restored has no field lsat"),
        ('core.trace("restored", **values)', "the event and its fields have to be written out"),
        ("core.trace(name, last=1)", "the event and its fields have to be written out"),
    ],
)
def test_a_mismatch_is_named(call, problem):
    ((_, name, given),) = find_calls(ast.parse(call), "node_runtime/core/turns")
    assert describe_mismatch(name, given) == problem
