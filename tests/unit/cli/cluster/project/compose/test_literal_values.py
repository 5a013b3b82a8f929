"""Paths, commands and variables of a custom node come out of the compose file as they went in."""

import shlex
from pathlib import Path

import pytest

from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.spec import ClusterSpec


@pytest.mark.parametrize("private_dirs", [False, True])
@pytest.mark.parametrize("text", ["bo 10:30", "Ke$ha", "${HOME}:$$", 'a"b, {c} #d', "x:/y:ro", "Inês 🗳"])
def test_any_text_stays_text(tmp_path, text, private_dirs):
    command = shlex.join([f"NO={text}", "ID=9", "python", text, "A=b"])
    folder = f"{tmp_path.anchor}class/{text}"
    spec = ClusterSpec(cluster="c", nodes=1, node=command, node_dir=folder, private_dirs=private_dirs)
    project = load(ComposeSources((tmp_path / "compose.yml",), {}), text=render(spec))
    (node,) = project.nodes
    assert node.command == ("python", text, "A=b")
    assert (node.environment["NO"], node.environment["ID"]) == (text, "0")
    assert (node.volumes[-1].source, node.volumes[-1].read_only) == (Path(folder), True)
    assert project.settings["node_dir"] == spec.node_dir
    assert project.notes == ()
