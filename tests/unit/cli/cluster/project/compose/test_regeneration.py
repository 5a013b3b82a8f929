"""A suggested `generate` keeps the user's node and the other stored options."""

from pathlib import Path

import pytest

from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.compose.regeneration import advise_on_invalid_line
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.output.advice import ProjectFlags, advise_for, format_command_line

HERE = Path("compose.yml")


@pytest.mark.parametrize(
    ("settings", "options"),
    [
        ({}, ""),
        ({"nodes": 3, "copies": True, "faults": False}, " --nodes 3 --no-faults --copies"),
        ({"node": "node$1", "node_protocol": "text"}, " --node 'node$1' --node-protocol text"),
        ({"node_image": "mine:1"}, " --node-image mine:1"),
        ({"standalone": True, "node": "./node", "logs": "text", "round_window_ms": 200.0}, " --standalone --node ./node"),
    ],
)
def test_the_hint_repeats_the_stored_options_even_if_the_rest_is_not_yaml(settings, options):
    text = render(ClusterSpec(cluster="lab", **settings)) + "\t]["
    assert (
        advise_on_invalid_line(HERE, text) == f"Fix that line, or recreate the file with `votesync generate --force{options}`."
    )


def test_generate_is_not_suggested_where_it_would_lose_the_node(tmp_path):
    text = render(ClusterSpec(cluster="lab", node="./node"))
    assert advise_on_invalid_line(tmp_path / "compose.yml", text) == "Fix that line."  # it runs in another directory
    assert advise_on_invalid_line(HERE, text.replace("  nodes: 5", "  nodes: [")) == "Fix that line."
    assert advise_on_invalid_line(HERE, "services:\n  written_by_hand: [\n") == "Fix that line."


def test_only_up_repeats_the_options_of_a_node_that_is_not_stored_yet():
    with advise_for(ProjectFlags("lab", up_options=("--node ./node", "--node-protocol json"))):
        assert format_command_line("up --node-protocol text") == "votesync up --node-protocol text --node ./node -p lab"
        assert format_command_line("down") == "votesync down -p lab"
        assert format_command_line("generate --node 'node -p 1'") == "votesync generate --node 'node -p 1' -p lab"
