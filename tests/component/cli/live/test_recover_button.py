"""What the page says after it has tried to end all faults."""

import pytest

from tests.support.cli import votesync
from tests.support.memory_engine import MemoryEngine
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.page_actions import run_action


@pytest.fixture
def options(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "3", "--clients", "0")
    return GlobalOptions(file=tmp_path / "compose.yml", engine="memory")


@pytest.fixture
def engine(options, monkeypatch):
    project = read_project(options)
    engine = MemoryEngine(project, project.nodes)
    monkeypatch.setitem(selection.ENGINES, "memory", lambda: engine)
    return engine


@pytest.mark.parametrize("error", [CommandFailed, EnvironmentFault])
def test_a_node_that_stays_paused_is_reported_after_the_others_are_started(engine, options, error):
    engine.pause(None, "cluster_sync_1")
    engine.kill(None, "cluster_sync_2")
    engine.faults["unpause cluster_sync_1"] = error("It stays paused.", "Try again.")
    with pytest.raises(error, match="It stays paused"):
        run_action(options, "recover", [])
    assert [each.state for each in engine.observe(None)] == ["paused", "running", "running"]


def test_it_is_no_failure_that_no_node_can_be_resumed(engine, options):
    for name in list(engine.services):
        engine.kill(None, name)
    assert run_action(options, "recover", []) == "Started all nodes, and healed all faults."
