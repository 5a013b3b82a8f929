"""Writes the functions and classes of docs/reference/python-api.md from the source: `make python-api`.

The tables at the top of that page are written by hand, and decide which names are public. The rest of the page is generated.
"""

import ast
import copy
import importlib
import inspect
import logging
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.released.offered import UNDOCUMENTED

PAGE = Path(__file__).parent / "reference" / "python-api.md"
MARKER = "<!-- `make python-api` generates the rest of this page from the docstrings. -->\n"
Function = ast.FunctionDef | ast.AsyncFunctionDef
_EMPTY_BODY = ast.parse("...").body
_SHOWN = ("open", "Log", "Entry", "LogHandler", "Cluster")
_MADE_BY_OPEN = {"Log"}
_SUMMARIZED = {"Cluster"}  # its methods do what the commands of the same names do
_ALIASES = {"Where": "node_runtime.client.places", "HistoryOption": "votesync.settings", "Node": "votesync_cli.lab.cluster"}
_LIST_PREFIXES = {"Args": "", "Attributes": "", "Raises": "Raises "}


@dataclass(frozen=True)
class Definition:
    """A public class, function, method or constant. `module` is the module from which programs import it."""

    module: str
    name: str
    statement: ast.stmt
    docstring: str

    @property
    def function(self) -> Function | None:
        """The function itself, or the `__init__` that a class defines."""
        if isinstance(self.statement, ast.ClassDef):
            return next((member for member in self.statement.body if _get_name(member) == "__init__"), None)
        return self.statement if isinstance(self.statement, Function) else None

    @property
    def fields(self) -> list[ast.Assign | ast.AnnAssign]:
        """The public assignments in the body of a class."""
        body = self.statement.body if isinstance(self.statement, ast.ClassDef) else []
        return [member for member in body if isinstance(member, ast.Assign | ast.AnnAssign) and _is_public(member)]

    @property
    def decorators(self) -> list[str]:
        """The decorators as they are written."""
        return [ast.unparse(decorator) for decorator in getattr(self.statement, "decorator_list", ())]


def list_definitions() -> Iterator[Definition]:
    """Yield each name of the page's tables once, and after a class its public methods and properties."""
    tables = PAGE.read_text("utf-8").partition(MARKER)[0]
    seen = set()
    for module, names in re.findall(r"(?m)^\| `([\w.]+)` \| (.*) \|$", tables):
        for name in re.findall(r"`(\w+)`", names):
            definition = _find_definition(module, name)
            if definition.statement not in seen:
                seen.add(definition.statement)
                yield definition
                yield from _list_methods(definition)


def _find_definition(module: str, name: str) -> Definition:
    value = getattr(importlib.import_module(module), name)
    body = _parse_module(value.__module__ if inspect.isclass(value) or inspect.isfunction(value) else module)
    index = [_get_name(statement) for statement in body].index(name)
    statement = body[index]
    # The docstring of a constant is the string that follows its assignment.
    documented = statement if isinstance(statement, ast.ClassDef | Function) else ast.Module(body[index + 1 :], [])
    return Definition(module, name, statement, ast.get_docstring(documented) or "")


def _list_methods(owner: Definition) -> Iterator[Definition]:
    if not isinstance(owner.statement, ast.ClassDef):
        return
    skipped = set(UNDOCUMENTED.get(owner.name, ()))
    for member in owner.statement.body:
        if isinstance(member, Function) and _is_public(member) and member.name not in skipped:
            skipped.add(member.name)  # the setter of a property has the same name
            yield Definition(owner.module, f"{owner.name}.{member.name}", member, ast.get_docstring(member) or "")


@cache
def _parse_module(module: str) -> list[ast.stmt]:
    return ast.parse(inspect.getsource(importlib.import_module(module))).body


def _get_name(statement: ast.stmt) -> str:
    match statement:
        case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
            return name
    return getattr(statement, "name", "")


def _is_public(statement: ast.stmt) -> bool:
    return not _get_name(statement).startswith("_")


def _make_stub(definition: Definition) -> Function:
    """Return a function without its body. Where a default is the name of a number, the stub has the number."""
    value = getattr(importlib.import_module(definition.module), definition.name.partition(".")[0])
    scope = vars(inspect.getmodule(value))
    stub = copy.deepcopy(definition.function)
    stub.body = _EMPTY_BODY
    for defaults in (stub.args.defaults, stub.args.kw_defaults):
        for index, default in enumerate(defaults):
            if isinstance(default, ast.Name) and isinstance(scope[default.id], int | float):
                defaults[index] = ast.Constant(scope[default.id])
    return stub


def _format_code(*statements: ast.stmt) -> str:
    return "\n".join(["```python", *map(ast.unparse, statements), "```"])


def _format_paragraph(paragraph: str, explained: set[str]) -> str:
    """Return a paragraph of a docstring as Markdown. Arguments, attributes and errors become lists.

    `explained` collects the lines about arguments, so that each is shown only once for a class.
    """
    paragraph = re.sub(r"docs/(\w+/([\w-]+\.md))", r"[\2](../\1)", paragraph)
    title, _, body = paragraph.partition(":\n")
    body = re.sub(r"\n +", " ", textwrap.dedent(body))
    if title == "Returns":
        return f"**Returns:** {body}"
    if title not in _LIST_PREFIXES:
        return paragraph
    lines = [line for line in body.splitlines() if line not in explained]
    if title == "Args":
        explained.update(lines)
    items = []
    for line in lines:
        names, meaning = line.split(": ", 1)
        quoted = ", ".join(f"`{name}`" for name in names.split(", "))
        items.append(f"- {_LIST_PREFIXES[title]}{quoted}: {meaning}")
    return "\n".join(items)


def _make_outline(definition: Definition) -> ast.stmt:
    """Return the signature of a function, or a class with its fields and the signature of its constructor."""
    if isinstance(definition.statement, Function):
        return _make_stub(definition)
    outline = copy.copy(definition.statement)
    outline.bases = [base for base in outline.bases if ast.unparse(base) == "logging.Handler"]
    constructor = [_make_stub(definition)] if definition.function else []
    outline.body = [*definition.fields, *constructor]
    return outline


def _summarize_methods(owner: Definition) -> Iterator[str]:
    """Yield the signatures of the methods of a class, each with the first paragraph of its docstring."""
    stubs = []
    for method in _list_methods(owner):
        stub = _make_stub(method)
        summary = method.docstring.partition("\n\n")[0]
        stub.body = [ast.Expr(ast.Constant(summary))]
        stubs.append(stub)
    yield f"These are its methods. `help({owner.name})` also explains their arguments, results and errors."
    yield _format_code(ast.ClassDef(owner.name, body=stubs))


def _describe(definition: Definition, explained: set[str], heading_mark: str = "###") -> Iterator[str]:
    """Yield the paragraphs about a function, or about a class and its methods."""
    yield f"{heading_mark} `{definition.name}`"
    paragraphs = definition.docstring.split("\n\n")
    if definition.name in _MADE_BY_OPEN:
        yield paragraphs[0]  # the others are about the constructor
    else:
        yield _format_code(_make_outline(definition))
        yield from filter(None, (_format_paragraph(paragraph, explained) for paragraph in paragraphs))
    if definition.name in _SUMMARIZED:
        yield from _summarize_methods(definition)
        return
    for method in _list_methods(definition):
        is_in_python_manual = definition.name == "LogHandler" and hasattr(logging.Handler, _get_name(method.statement))
        if not is_in_python_manual:
            yield from _describe(method, explained, "####")


def _format_code_blocks(page: str) -> str:
    command = [sys.executable, "-m", "ruff", "format", "--stdin-filename", str(PAGE)]
    return subprocess.run(command, input=page, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def render_page() -> str:
    """Return the whole page as it should be."""
    definitions = {definition.name: definition for definition in list_definitions()}
    aliases = [_find_definition(module, name).statement for name, module in _ALIASES.items()]
    parts = ["The signatures use these names for types:", _format_code(*aliases)]
    for name in _SHOWN:
        parts += _describe(definitions[name], set())
    tables = PAGE.read_text("utf-8").partition(MARKER)[0]
    return _format_code_blocks(f"{tables}{MARKER}\n" + "\n\n".join(parts) + "\n")


if __name__ == "__main__":
    PAGE.write_text(render_page(), "utf-8", newline="\n")
