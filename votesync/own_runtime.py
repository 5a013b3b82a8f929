"""Gives `votesync` and `votesync_cli` the `node_runtime` that was installed with them, whichever one Python finds first.

A standalone project has a package of that name, perhaps of an older version or edited, and a script or test in the project
imports that one. It keeps doing so. Only votesync's own modules then get the installed package, under another name.
"""

import builtins
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
lazy from collections.abc import Sequence
lazy from importlib.util import spec_from_file_location
lazy from types import ModuleType
lazy from typing import Any

_PACKAGE = "node_runtime"
_OTHER_NAME = "votesync._node_runtime"
_DIRECTORY = os.path.join(os.path.dirname(os.path.dirname(__file__)), _PACKAGE)
_INIT_FILE = os.path.join(_DIRECTORY, "__init__.py")


def resolve_module_name(name: str) -> str:
    """Return the name under which votesync imports a module."""
    if name.partition(".")[0] == _PACKAGE and _is_hidden():
        return _OTHER_NAME + name.removeprefix(_PACKAGE)
    return name


def _is_hidden(path: list[str] | None = None) -> bool:
    """Return whether the name `node_runtime` leads to another package than the installed one."""
    if _OTHER_NAME in sys.modules:
        return True
    spec = sys.modules[_PACKAGE].__spec__ if _PACKAGE in sys.modules else PathFinder.find_spec(_PACKAGE, path)
    if spec is None or spec.origin in (None, _INIT_FILE):
        return False
    return os.path.exists(_INIT_FILE) and os.path.realpath(spec.origin) != os.path.realpath(_INIT_FILE)


def _import(name: str, *arguments: Any, **keywords: Any) -> ModuleType:
    """Serve `from node_runtime… import …`. No module of votesync may use the form `import node_runtime`."""
    return __import__(resolve_module_name(name), *arguments, **keywords)


class _Loader(SourceFileLoader):
    """Loads a module whose `import` statements go through `resolve_module_name`."""

    def exec_module(self, module: ModuleType) -> None:
        # A lazy import would take its name straight from a `node_runtime` that the program has imported, so none is lazy here.
        vars(module)["__builtins__"] = {**vars(builtins), "__import__": _import, "__lazy_import__": _import}
        super().exec_module(module)


class _Finder:
    """Finds votesync's own modules while the installed package is hidden, and nothing at any other time."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name == _OTHER_NAME:
            spec = spec_from_file_location(name, _INIT_FILE)
        elif name.startswith(("votesync.", "votesync_cli.")) and _is_hidden():
            spec = PathFinder.find_spec(name, path, target)
        else:
            return None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec


def add_finder_if_hidden(directory: str | None = None) -> None:
    """Add the finder if the installed package is hidden now, or will be once `directory` is on the module search path."""
    if _FINDER not in sys.meta_path and _is_hidden(None if directory is None else [directory]):
        sys.meta_path.insert(0, _FINDER)


_FINDER = _Finder()
add_finder_if_hidden()
