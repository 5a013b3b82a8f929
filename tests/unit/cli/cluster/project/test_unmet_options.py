"""Every option is compared with the services, whatever the stored settings say."""

from dataclasses import replace
from pathlib import Path

import pytest

from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.spec import OPTIONS, ClusterSpec
from votesync_cli.cluster.project.unmet_options import find_unmet_options

# A value other than the default, for the options whose default is not a number.
VALUES = {"clients": 2, "rate": 3.0, "writer": "winner", "base_image": "a:1", "publish": 7000, "listen": "0.0.0.0"}
VALUES |= {"tls": True, "insecure": True, "faults": False, "copies": True, "keep": "recent", "logs": "text"}
VALUES |= {"node": "python a.py", "node_image": "a:1", "node_protocol": "text"}
PREREQUISITES = {"insecure": {"listen": "0.0.0.0"}, "keep": {"copies": True}, "node_protocol": {"node": "a"}}


def build_project(spec):
    return load(ComposeSources((Path("/lab/compose.yml"),), {}), "lab", render(spec))


@pytest.mark.parametrize("name", OPTIONS)
def test_an_option_is_unmet_if_only_the_stored_settings_have_it(name):
    spec = ClusterSpec(cluster="lab", **PREREQUISITES.get(name, {}))
    value = VALUES[name] if name in VALUES else OPTIONS[name].default + 1
    wanted = build_project(replace(spec, **{name: value}))
    assert find_unmet_options([name], replace(build_project(spec), settings=wanted.settings), wanted) == [name]
    assert find_unmet_options(OPTIONS, wanted, wanted) == []
