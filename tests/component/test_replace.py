"""`replace`, where an earlier run of it was interrupted."""

import time
from dataclasses import replace
from functools import partial

import pytest

from tests.component.memory_engine import MemoryEngine
from tests.projects import generated
from tests.unit.test_membership import members
from votesync_cli.engines import membership
from votesync_cli.engines.membership import converge
from votesync_cli.engines.rollout import Rollout
from votesync_cli.errors import CommandFailed


def test_a_change_of_members_does_not_wait_for_a_node_that_has_ended(monkeypatch, tmp_path):
    project = generated(tmp_path, nodes=4, first=3)
    engine = MemoryEngine(project, [*project.nodes, replace(project.nodes[0], name="cluster_sync_5", id=4)])
    run = Rollout(engine, project, time.monotonic() + 60)
    engine.kill(project, "cluster_sync_5")
    run.check_alive("node")  # that one is to go anyway
    engine.kill(project, "cluster_sync_4")
    monkeypatch.setattr(membership, "_members", lambda *_: None)
    with pytest.raises(CommandFailed, match="cluster_sync_4 exited with exit code 137"):
        converge(engine, project, run.deadline, lambda _: None, check=partial(run.check_alive, "node"))


def test_a_replacement_that_was_interrupted_behind_the_removal_goes_on(monkeypatch, tmp_path):
    seen, retired = iter([members(0, 1), members(0, 1, 2)]), list[int]()
    monkeypatch.setattr(membership, "_members", lambda *_: next(seen))
    monkeypatch.setattr(membership, "_ask", lambda *_: "")
    converge(None, generated(tmp_path), time.monotonic() + 60, retired.append, lost=[2])
    assert retired == [2]
