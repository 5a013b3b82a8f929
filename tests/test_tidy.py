"""The form of the code: short functions and modules, and honest tests. The directions of imports are in pyproject.toml."""

import ast
import graphlib
import re
from collections.abc import Iterable, Iterator

import grimp
from radon.visitors import ComplexityVisitor

from tests.support.sources import CODE, none, sources
from tests.support.unlogged import MAY_SUPPRESS, find_unlogged_calls, find_unlogged_errors
from votesync_cli.commands.app import COMMANDS

LONGEST_FUNCTION = 60
LONGEST_MODULE = 800
HIGHEST_COMPLEXITY = 25
BRANCH_KEYWORD = re.compile(r"\b(?:if|elif|else|for|while|and|or|except|assert|case)\b")


TESTS = sources("tests")
CLI = [source for source in CODE if source.name.startswith("votesync_cli/")]


def test_there_is_something_to_look_at():
    assert len(CODE) > 60
    assert len(TESTS) > 60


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


def find_complex_functions(nodes: Iterable[ast.AST], text: str, limit: int) -> Iterator[tuple[str, int]]:
    """Yield the name and the cyclomatic complexity of each function that is above `limit`, also of a nested one."""
    source_lines = text.split("\n")
    for node in nodes:
        if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        # Each branch takes a keyword, and counting those is much quicker than radon.
        if len(BRANCH_KEYWORD.findall("\n".join(source_lines[node.lineno - 1 : node.end_lineno]))) >= limit:
            (function,) = ComplexityVisitor.from_ast(node).functions
            if function.complexity > limit:
                yield function.name, function.complexity


def test_a_complex_method_or_nested_function_is_found():
    text = "class A:\n async def outer(a):\n  def inner(): return [b for b in a if b]\n  return a or inner"
    assert dict(find_complex_functions(ast.walk(ast.parse(text)), text, 1)) == {"outer": 2, "inner": 3}
    assert dict(find_complex_functions(ast.walk(ast.parse(text)), text, 2)) == {"inner": 3}


def test_no_function_of_the_product_has_too_many_branches():
    found = (
        f"{source.name} {name}: {complexity}"
        for source in CODE
        if not source.name.startswith("benchmarks/")
        for name, complexity in find_complex_functions(source.nodes, source.text, HIGHEST_COMPLEXITY)
    )
    none(found, f"a cyclomatic complexity above {HIGHEST_COMPLEXITY}; give each situation a function, or a row in a table:")


def test_modules_are_short_and_have_a_docstring():
    every = [*CODE, *TESTS]
    none((one.name for one in every if one.text.count("\n") > LONGEST_MODULE), f"longer than {LONGEST_MODULE} lines:")
    none((one.name for one in every if one.text.strip() and not ast.get_docstring(one.tree)), "no module docstring:")


def test_no_imports_form_a_circle_even_inside_functions():
    graph = grimp.build_graph("node_runtime", "votesync", "votesync_cli", exclude_type_checking_imports=True, cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) - {module} for module in graph.modules}
    assert set(graphlib.TopologicalSorter(imports).static_order()) == graph.modules  # a CycleError names the circle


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

    quick = (source for source in TESTS if source.name.startswith(("tests/unit/", "tests/scenarios/", "tests/simulation/")))
    none((f"{source.name}:{trick}" for source in quick for trick in tricks(source)), "wait for nothing, replace nothing:")


def find_imported_tests(text: str) -> list[str]:
    """Return the imports of `test_*` modules, also those in the text of a program that a test starts."""
    statements = re.findall(r"^ *((?:from [\w.]+ )?import (?:\([^)]*\)|[\w., ]+))", text, re.MULTILINE)
    return [statement for statement in statements if re.search(r"\btest_", statement)]


def test_an_import_of_a_test_module_is_found():
    wrong = ["from tests.test_a import b", "from tests import (\n    a,\n    test_b,\n)", "import tests.test_a"]
    right = ["from tests.support.cli import ROOT  # as in test_a", "import pytest_asyncio"]
    assert find_imported_tests("\n".join(wrong + right)) == wrong


def test_no_test_module_is_imported():
    found = (f"{source.name}: {statement}" for source in TESTS for statement in find_imported_tests(source.text))
    none(found, "move what tests share to tests/support:")


def lines(pattern: str) -> Iterator[tuple[str, str]]:
    """Lines of the code that match, each with its place."""
    for source in CODE:
        for number, line in enumerate(source.text.splitlines(), 1):
            if re.search(pattern, line):
                yield f"{source.name}:{number}", line.strip()


def find_ignored_exceptions(nodes: Iterable[ast.AST], text: str) -> Iterator[int]:
    """Yield the line of each `except` that does nothing, unless a comment says why."""
    for node in nodes:
        if isinstance(node, ast.ExceptHandler) and all(ast.unparse(each) in {"pass", "..."} for each in node.body):
            handler = text.splitlines()[node.lineno - 1 : node.end_lineno]
            if not any("#" in line for line in handler):
                yield node.lineno


def test_an_ignored_exception_is_found():
    text = "try:\n    f()\nexcept OSError:\n    pass\nexcept KeyError:\n    pass  # why\nexcept ValueError:\n    g()\n"
    assert list(find_ignored_exceptions(ast.walk(ast.parse(text)), text)) == [3]


def test_no_exception_is_silently_ignored():
    found = (f"{source.name}:{line}" for source in CODE for line in find_ignored_exceptions(source.nodes, source.text))
    none(found, "use contextlib.suppress, or say why in a comment:")


def test_what_the_debug_log_would_miss_is_found():
    calls = "subprocess.run(a)\nfrom os import system\nAPIClient()\nrun_program(a)\nprocess: subprocess.Popen\n"
    assert sorted(find_unlogged_calls(ast.walk(ast.parse(calls)), "new")) == [1, 2, 3]
    errors = [
        "try: contextlib.suppress(OSError)",
        "except A: return None",
        "except B: log_suppressed_error()",
        "except C as error: print_note(error.message)",
        "except D: raise",
        "except E as error:",
        "    if error.errno: raise",
    ]
    assert sorted(node.lineno for node in find_unlogged_errors(ast.walk(ast.parse("\n".join(errors))))) == [1, 2, 6]


def test_programs_and_requests_reach_the_debug_log():
    found = (f"{source.name}:{line}" for source in CLI for line in find_unlogged_calls(source.nodes, source.name))
    none(found, "use run_program, start_program or LoggedClient:")


def test_suppressed_errors_reach_the_debug_log():
    checked = (source for source in CLI if not source.name.startswith(MAY_SUPPRESS))
    found = (f"{source.name}:{node.lineno}" for source in checked for node in find_unlogged_errors(source.nodes))
    none(found, "use suppress_and_log or log_suppressed_error of votesync_cli/support/debug_log.py:")


def test_exceptions_to_lint_rules_have_reasons():
    reason = r"(noqa: [A-Z0-9, ]+|ignore\[[\w, -]+\])\s*(#|-|\()\s*\w"
    bare = (f"{at} {line}" for at, line in lines(r"#\s*(noqa|type: ignore)") if not re.search(reason, line))
    none(bare, "say beside the exception why it is one:")


# A library is imported only by the code that adapts it.
IMPORTERS = {
    "cryptography": ("votesync_cli/cluster/project/certificates",),
    "docker": ("votesync_cli/cluster/engines/docker/", "votesync_cli/cluster/engines/swarm/"),
    "psutil": ("votesync_cli/cluster/engines/local/", "votesync_cli/lab/capacity", "votesync_cli/live/network"),
    "rich": (
        "votesync_cli/views/",
        "votesync_cli/result",
        "votesync_cli/output/progress",
        "votesync_cli/evidence/reading/connections",
    ),
    "segno": ("votesync_cli/live/",),
    "starlette": ("votesync_cli/live/",),
    "textual": ("votesync_cli/views/tui/", "votesync_cli/views/top/screen", "votesync_cli/views/top/listing"),
    "uvicorn": ("votesync_cli/live/",),
    "uvloop": ("node_runtime/daemon",),
}


def test_libraries_are_imported_only_by_their_adapters():
    product = (source for source in CODE if not source.name.startswith("benchmarks/"))
    used = {(source.name, module.partition(".")[0]) for source in product for module in source.imports()}
    assert IMPORTERS.keys() <= {library for _, library in used}
    misplaced = (f"{name}: {library}" for name, library in used if not name.startswith(IMPORTERS.get(library, "")))
    none(misplaced, "only these places may import it, see IMPORTERS:")


MAY_SPELL_COMMANDS = (
    "votesync_cli/output/advice",
    "votesync_cli/views/report/",  # in documents that are read elsewhere
    "votesync_cli/views/timeline/page",  # likewise
    "votesync_cli/cluster/project/compose/file",  # likewise
    "votesync_cli/cluster/project/spec",  # in the help of options
    "votesync_cli/demo/",  # as the script of a demo
    "votesync_cli/cluster/engines/docker/sdk_errors",  # in a table whose hints get the options when they are used
)


def find_spelled_commands(node: ast.AST) -> Iterator[int]:
    """Yield the line of each string with a suggested command, other than docstrings and help texts."""
    is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    if is_docstring or (isinstance(node, ast.keyword) and node.arg == "help"):
        return
    if isinstance(node, ast.Constant) and re.search(rf"(`|: |^ +|&& )votesync (({'|'.join(COMMANDS)})\b|$)", str(node.value)):
        yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from find_spelled_commands(child)


def test_suggested_commands_are_made_in_one_place():
    assert list(find_spelled_commands(ast.parse('"`votesync up`"\nhint = "Run `votesync up`."'))) == [2]
    cli = (source for source in CODE if source.name.startswith("votesync_cli/"))
    checked = (source for source in cli if not source.name.startswith(MAY_SPELL_COMMANDS))
    found = (f"{source.name}:{line}" for source in checked for line in find_spelled_commands(source.tree))
    none(found, "use votesync_cli/output/advice.py, which adds the options that select the project:")
