"""The public API explains itself: in its docstrings, on its page, and to a type checker."""

import ast
import re
from typing import get_type_hints

import pytest

from docs.make_python_api import PAGE, list_definitions, render_page
from node_runtime.protocol.config import TUNABLES
from votesync_cli.cluster.project.spec import OPTIONS, ClusterSpec
from votesync_cli.lab.cluster_settings import ClusterSettings

EXPLAINED_ELSEWHERE = {"ClusterSettings", "StatusRow"}  # their docstrings say where


def find_gaps(definition):
    """Yield the fields, parameters, results and directly raised errors that a docstring does not mention."""
    text = definition.docstring
    if not text:
        yield "a docstring"
    names = []
    if definition.name not in EXPLAINED_ELSEWHERE:
        names += [field.target.id for field in definition.fields if isinstance(field, ast.AnnAssign)]
    function = definition.function
    if function is not None and "property" not in definition.decorators:
        names += [node.arg for node in ast.walk(function.args) if isinstance(node, ast.arg)]
        if ast.unparse(function.returns) != "None" and not re.search(r"(?i)\b(return|yield)", text):
            yield "the result"
        yield from (error for error in re.findall(r"\braise ([A-Z]\w+)\(", ast.unparse(function)) if error not in text)
    yield from (name for name in names if name not in ("self", "cls") and not re.search(rf"`{name}`|\n    {name}: ", text))


@pytest.mark.parametrize("definition", list(list_definitions()), ids=lambda definition: definition.name)
def test_a_public_name_explains_its_arguments_its_result_and_its_errors(definition):
    assert list(find_gaps(definition)) == []


def test_the_page_says_what_the_source_says():
    assert PAGE.read_text("utf-8").splitlines() == render_page().splitlines(), "run `make python-api`"


def test_the_keywords_of_cluster_are_the_settings_of_the_spec_with_their_types():
    types = get_type_hints(ClusterSpec)
    names = {*OPTIONS, *(tunable.name for tunable in TUNABLES.values())} - {"nodes", "node"}
    assert get_type_hints(ClusterSettings) == {name: types[name] | None for name in names}
