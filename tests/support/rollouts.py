"""Runs a rollout on an engine, and makes the members that a node reports during one."""

import time

from tests.support.waiting import LIMIT
from votesync_cli.cluster.deploy.plan import plan
from votesync_cli.operations.up.planned_backend import PlannedStart


def up(engine, project, *, limit=LIMIT, **settings):
    before = engine.observe(project)
    steps = plan(project, before)
    start = PlannedStart(engine, project, time.monotonic() + limit, before=before, previous=project, steps=steps, **settings)
    with start.undo_on_failure():
        start.start_nodes()
        start.wait_for_nodes()
        start.start_clients()


def members(*voters, learner=None, leader=0):
    nodes = [{"node": node, "voter": True} for node in voters]
    return {
        "members": nodes + ([] if learner is None else [{"node": learner, "voter": False}]),
        "joining": None,
        "leader": leader,
    }
