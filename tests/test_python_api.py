"""The public API explains itself: in its docstrings, on its page, and to a type checker."""

from typing import get_type_hints

from docs.make_python_api import PAGE, render_page
from node_runtime.protocol.config import TUNABLES
from votesync_cli.cluster.project.spec import OPTIONS, ClusterSpec
from votesync_cli.lab.cluster_settings import ClusterSettings


def test_the_page_says_what_the_source_says():
    assert PAGE.read_text("utf-8").splitlines() == render_page().splitlines(), "run `make python-api`"


def test_the_keywords_of_cluster_are_the_settings_of_the_spec_with_their_types():
    types = get_type_hints(ClusterSpec)
    names = {*OPTIONS, *(tunable.name for tunable in TUNABLES.values())} - {"nodes", "node"}
    assert get_type_hints(ClusterSettings) == {name: types[name] | None for name in names}
