"""Every option is compared with the services, whatever the stored settings say."""

from dataclasses import replace
from pathlib import Path
from typing import get_args

import pytest

from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.spec import OPTIONS, SETTING_TYPES, ClusterSpec
from votesync_cli.cluster.project.unmet_options import find_unmet_options

# A value for each option whose default is None.
VALUES = {"clients": 2, "rate": 3.0, "publish": 7000, "listen": "0.0.0.0", "faults": False}
VALUES |= {"node": "python a.py", "node_image": "a:1"}
PREREQUISITES = {"insecure": {"listen": "0.0.0.0"}, "keep": {"copies": True}, "node_protocol": {"node": "a"}}


def build_project(spec):
    return load(ComposeSources((Path("/lab/compose.yml"),), {}), "lab", render(spec))


def choose_other_value(name):
    default = OPTIONS[name].default
    if default is None:
        return VALUES[name]
    if choices := get_args(SETTING_TYPES[name]):
        return next(choice for choice in choices if choice != default)
    if isinstance(default, bool):
        return not default
    return default + ("x" if isinstance(default, str) else 1)


@pytest.mark.parametrize("name", OPTIONS)
def test_an_option_is_unmet_if_only_the_stored_settings_have_it(name):
    spec = ClusterSpec(cluster="lab", **PREREQUISITES.get(name, {}))
    wanted = build_project(replace(spec, **{name: choose_other_value(name)}))
    assert find_unmet_options([name], replace(build_project(spec), settings=wanted.settings), wanted) == [name], (
        "it reaches no service"
    )
    assert find_unmet_options(OPTIONS, wanted, wanted) == []


@pytest.mark.parametrize("name", sorted(OPTIONS.keys() - {"tls", "copies", "keep"}))  # custom nodes refuse these three
def test_with_custom_nodes_an_option_is_unmet_if_it_would_change_a_service(name):
    spec = ClusterSpec(cluster="lab", node="a", insecure=True)
    wanted = build_project(replace(spec, **{name: choose_other_value(name)}))
    actual = replace(build_project(spec), settings=wanted.settings)
    assert find_unmet_options([name], actual, wanted) == ([] if actual.services == wanted.services else [name])
