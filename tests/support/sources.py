"""The Python files of the project, parsed once for the checks of their form."""

import ast
import gc
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from tests.support.cli import ROOT

LOOKED_AT = (ast.Import, ast.ImportFrom, ast.FunctionDef, ast.AsyncFunctionDef, ast.Call, ast.arg, ast.ExceptHandler)


@dataclass(frozen=True)
class Source:
    """A Python file, read and parsed once."""

    path: Path

    @cached_property
    def name(self) -> str:
        return self.path.relative_to(ROOT).with_suffix("").as_posix()

    @cached_property
    def text(self) -> str:
        return self.path.read_text("utf-8")

    @cached_property
    def tree(self) -> ast.Module:
        tree = ast.parse(self.text)
        gc.freeze()  # the tree is kept until the end, and searching all trees for garbage takes longer than the checks
        return tree

    @cached_property
    def nodes(self) -> list[ast.AST]:
        return [node for node in ast.walk(self.tree) if isinstance(node, LOOKED_AT)]

    def imports(self) -> Iterator[str]:
        """Every module that it imports, wherever in it."""
        for node in self.nodes:
            if isinstance(node, ast.Import):
                yield from (alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and node.module:
                is_package = (ROOT / node.module.replace(".", "/")).is_dir()
                yield from (f"{node.module}.{alias.name}" for alias in node.names) if is_package else (node.module,)


def sources(*folders: str) -> list[Source]:
    return [Source(path) for folder in folders for path in sorted((ROOT / folder).rglob("*.py"))]


CODE = sources("node_runtime", "votesync", "votesync_cli", "benchmarks")


def none(found: Iterable[str], what: str) -> None:
    """Fail with everything that was found."""
    lines = list(found)
    assert not lines, "\n".join([what, *lines])
