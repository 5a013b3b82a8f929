"""Runs a rollout on an engine, and makes the members that a node reports during one."""

import time

from tests.support.waiting import LIMIT
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import plan
from votesync_cli.cluster.deploy.rollout import Rollout
from votesync_cli.operations.up.backend import UpOptions
from votesync_cli.operations.up.old_cluster import OldCluster
from votesync_cli.operations.up.planned_backend import PlannedBackend
from votesync_cli.operations.up.run import UpRun


def make_rollout(engine, project, limit=LIMIT, *, wait=True, patience=None, **callbacks):
    return Rollout(StartMonitor(engine, project, time.monotonic() + limit, patience, wait=wait), **callbacks)


def up(engine, project, *, limit=LIMIT, wait=True, rollback=True, is_upgrade=False):
    before = engine.observe(project)
    backend = PlannedBackend(StartMonitor(engine, project, time.monotonic() + limit, wait=wait), before, project)
    backend.steps = plan(project, before)
    backend.is_upgrade = is_upgrade
    with UpRun(backend, UpOptions(wait=wait, rollback=rollback), OldCluster()).undo_on_failure():
        backend.prepare_engine()
        backend.start_nodes()
        if wait:
            backend.monitor.wait_until_ready()
        backend.start_clients()


def members(*voters, learner=None, leader=0):
    nodes = [{"node": node, "voter": True} for node in voters]
    return {
        "members": nodes + ([] if learner is None else [{"node": learner, "voter": False}]),
        "joining": None,
        "silent": [],
        "leader": leader,
    }
