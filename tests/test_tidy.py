"""The form of the code: short functions and modules, pure modules that import little, honest tests."""

import ast
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from fnmatch import fnmatch
from functools import cached_property
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LONGEST_FUNCTION = 60
LONGEST_MODULE = 800
LOOKED_AT = (ast.Import, ast.ImportFrom, ast.FunctionDef, ast.AsyncFunctionDef, ast.Call, ast.arg)


def words(text: str) -> list[str]:
    return text.split()


# Pure modules without side effects. Their allowed imports are listed below.
PURE = words("""
    node_runtime/protocol/* node_runtime/core/* node_runtime/net/faults/rules
    node_runtime/client/session node_runtime/client/failover node_runtime/client/calls node_runtime/client/records
    votesync_cli/errors votesync_cli/result votesync_cli/project/* votesync_cli/engines/base votesync_cli/deploy/plan
    votesync_cli/deploy/readiness votesync_cli/durations
    votesync_cli/verify/* votesync_cli/chaos/fault_parser votesync_cli/chaos/plan
    votesync_cli/chaos/results votesync_cli/votelog/* votesync_cli/analysis/* votesync_cli/jsonlines
    votesync_cli/lab/grade/promises votesync_cli/lab/grade/scenarios votesync_cli/lab/grade/trial
    votesync_cli/lab/grade/failure_report votesync_cli/lab/grade/setup votesync_cli/lab/grade/contract_rules
    votesync_cli/lab/grade/judge votesync_cli/lab/grade/card votesync_cli/lab/grade/traffic
    votesync_cli/web/feed votesync_cli/web/guard
""")
NOT_PURE = words("""
    votesync_cli/project/project_files votesync_cli/project/certificates votesync_cli/project/journals
    votesync_cli/project/recovery
""")  # among the above, these read and write files
PLAIN = words("""
    __future__ array bisect collections collections.abc contextlib copy dataclasses datetime decimal enum errno functools
    hashlib difflib heapq html itertools json math operator pathlib re struct typing zlib node_runtime.errors
""")
ALSO = {  # further imports, each with its reason
    "node_runtime/protocol/client_lines": {"json.encoder", "json.scanner"},  # the fastest quoting and reading there is
    "node_runtime/net/faults/rules": {"random"},  # a generator seeded by the request, never the global one
    "node_runtime/protocol/wire": {"sys"},  # the byte order of this machine
    "votesync_cli/project/compose/file": {"jinja2"},  # text into a template
    "votesync_cli/project/compose/ports": {"ipaddress"},  # parses addresses
    "votesync_cli/project/compose/parser": {"os", "posixpath", "shlex"},  # joins paths, splits commands as a shell does
    "votesync_cli/project/compose/sources": {"codecs", "os"},  # the same for paths; byte order marks
    "votesync_cli/project/spec": {"shlex"},  # the same for --node
    "votesync_cli/project/compose/document": {"yaml"},  # a parser is pure
    "votesync_cli/project/compose/yaml_nodes": {"yaml"},  # the same
    "votesync_cli/chaos/plan": {"random"},  # a generator made from the seed, never the global one
    "votesync_cli/analysis/timeline/page": {"base64"},  # the digests of a content policy
    "votesync_cli/web/guard": {"hmac"},  # compares secrets
    "votesync_cli/analysis/report/page": {"jinja2", "markupsafe"},  # text into a template
    "votesync_cli/lab/grade/card": {"shlex", "xml.etree"},  # a command to paste, and JUnit's format
    "votesync_cli/lab/grade/scenarios": {"string"},  # templates
    "votesync_cli/votelog/events": {"msgspec"},  # a parser is pure
    "votesync_cli/votelog/recording": {"msgspec.structs"},  # copies an event
    "votesync_cli/votelog/wording": {"msgspec"},  # the same
    "votesync_cli/verify/vote_evidence": {"msgspec"},  # a parser is pure
    "votesync_cli/verify/history": {"msgspec"},  # the same
    "votesync_cli/verify/check": {"time", "os", "tempfile"},  # how long it took, the size of the file, an empty one
    "votesync_cli/verify/rules_journal": {"os"},  # the size of the file
    "votesync_cli/verify/journal_evidence": {  # the one module that reads the nodes' journals
        "os",
        "node_runtime.platform",
        "node_runtime.disk.frames",
        "node_runtime.disk.replay",
        "node_runtime.disk.storage",
        "node_runtime.disk.checkpoint_files",
        "node_runtime.disk.data_dir",
        "node_runtime.disk.state_file",
    },
    "votesync_cli/verify/normalize": {"codecs", "tempfile"},  # checks a normalized copy of the file
    "votesync_cli/verify/self_test": {"tempfile"},  # damages copies of a file to see that the damage is found
}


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
        return ast.parse(self.text)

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


CODE = sources("node_runtime", "votesync_cli", "benchmarks")
TESTS = sources("tests")


def is_pure(name: str) -> bool:
    return name not in NOT_PURE and any(fnmatch(name, pattern) for pattern in PURE)


def none(found: Iterable[str], what: str) -> None:
    """Fail with everything that was found."""
    lines = list(found)
    assert not lines, "\n".join([what, *lines])


def test_there_is_something_to_look_at():
    assert len(CODE) > 60
    assert len(TESTS) > 60
    assert sum(is_pure(source.name) for source in CODE) > 60
    none((name for name in (*NOT_PURE, *ALSO) if not (ROOT / f"{name}.py").exists()), "listed above, but gone:")


def test_functions_are_short():
    functions = (
        (source, node) for source in CODE for node in source.nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    )
    long = (
        f"{source.name}:{one.lineno} {one.name}"
        for source, one in functions
        if (one.end_lineno or 0) - one.lineno >= LONGEST_FUNCTION
    )
    none(long, f"longer than {LONGEST_FUNCTION} lines; split them by what they do:")


def test_modules_are_short_and_have_a_docstring():
    every = [*CODE, *TESTS]
    none((one.name for one in every if one.text.count("\n") > LONGEST_MODULE), f"longer than {LONGEST_MODULE} lines:")
    none((one.name for one in every if one.text.strip() and not ast.get_docstring(one.tree)), "no module docstring:")


def test_pure_modules_import_little():
    pure = (source for source in CODE if is_pure(source.name))
    imports = ((source, module) for source in pure for module in source.imports())
    impure = (
        f"{source.name} imports {module}"
        for source, module in imports
        if not (module in PLAIN or module in ALSO.get(source.name, ()) or is_pure(module.replace(".", "/")))
    )
    none(impure, "pure modules may not import these:")


def test_no_module_imports_a_format_that_executes_data():
    imports = [(source.name, module.partition(".")[0]) for source in CODE for module in source.imports()]
    runs_bytes = {"pickle", "marshal", "shelve"}  # invariant 51: nothing that runs code from what was received
    none((f"{name} imports {package}" for name, package in imports if package in runs_bytes), "these execute data:")


def test_tests_of_the_core_neither_sleep_nor_mock():
    def tricks(source):
        yield from (module for module in source.imports() if "mock" in module)
        for node in source.nodes:
            if (
                isinstance(node, ast.Call)
                and isinstance(node.func, ast.Attribute)
                and node.func.attr in {"sleep", "patch", "setattr"}
            ):
                yield f"{node.lineno} {node.func.attr}"
            if isinstance(node, ast.arg) and node.arg in {"monkeypatch", "mocker"}:
                yield f"{node.lineno} {node.arg}"

    quick = (source for source in TESTS if source.name.startswith(("tests/unit/", "tests/simulation/")))
    none((f"{source.name}:{trick}" for source in quick for trick in tricks(source)), "wait for nothing, replace nothing:")


def lines(pattern: str) -> Iterator[tuple[str, str]]:
    """Lines of the code that match, each with its place."""
    for source in CODE:
        for number, line in enumerate(source.text.splitlines(), 1):
            if re.search(pattern, line):
                yield f"{source.name}:{number}", line.strip()


def test_no_exception_is_silently_ignored():
    none((f"{at} {line}" for at, line in lines(r"^\s*except.*:\s*pass\b")), "use contextlib.suppress:")


def test_exceptions_to_lint_rules_have_reasons():
    reason = r"(noqa: [A-Z0-9, ]+|ignore\[[\w, -]+\])\s*(#|-|\()\s*\w"
    bare = (f"{at} {line}" for at, line in lines(r"#\s*(noqa|type: ignore)") if not re.search(reason, line))
    none(bare, "say beside the exception why it is one:")
