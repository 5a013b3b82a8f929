"""Joins the page's ES modules into one script, so that a saved page is one file and nothing has to be built. Does no I/O.

Each module becomes a function that returns its exports, so it keeps its own scope. The modules may use only named imports
from relative paths, and `export` before `const`, `function` or `class`.
"""

import posixpath
import re
from collections.abc import Callable

_IMPORT = re.compile(r'^import \{(\s*[\w$]+(?:,\s*[\w$]+)*,?\s*)\} from "(\.[^"]+)";$', re.MULTILINE)
_EXPORT = re.compile(r"^export ((?:const|class|function|async function) ([\w$]+))", re.MULTILINE)
_DOC_COMMENT = re.compile(r"^ */\*\*.*?(?:\*/|\Z)", re.MULTILINE | re.DOTALL)


def join_modules(entry: str, read_module: Callable[[str], str]) -> str:
    """Return a script with the module `entry` and all that it imports, each after its own imports.

    Raises: ValueError if modules import each other, or use another form of `import` or `export`.
    """
    scripts: dict[str, str] = {}

    def add_module(name: str, importers: tuple[str, ...]) -> None:
        if name in importers:
            raise ValueError(f"These modules import each other: {' → '.join([*importers, name])}")
        if name in scripts:
            return
        source = read_module(name)
        for _, path in _IMPORT.findall(source):
            add_module(_resolve_path(path, name), (*importers, name))
        scripts[name] = _wrap_module(name, source)

    add_module(entry, ())
    return "const modules = {};\n" + "".join(scripts.values())


def _resolve_path(path: str, importer: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(importer), path))


def _wrap_module(name: str, source: str) -> str:
    """Return a statement that runs a module and stores its exports. The comments with its types are left out."""
    exports = ", ".join(exported for _, exported in _EXPORT.findall(source))
    body = _IMPORT.sub(lambda match: f'const {{{match[1]}}} = modules["{_resolve_path(match[2], name)}"];', source)
    body = _DOC_COMMENT.sub("", _EXPORT.sub(r"\1", body))
    if unsupported := re.search(r"^(import|export)\b.*", body, re.MULTILINE):
        raise ValueError(f"{name} has an unsupported form of import or export: {unsupported[0]}")
    return f'modules["{name}"] = (() => {{\n{body}return {{ {exports} }};\n}})();\n'
