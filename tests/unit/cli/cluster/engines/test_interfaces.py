"""The size of `Engine`, and which engines have the interfaces beside it."""

import inspect
from types import SimpleNamespace

import pytest

from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import Containers, Engine, Processes, RemoteHosts
from votesync_cli.cluster.engines.docker.create import Isolation
from votesync_cli.cluster.engines.docker.engine import DockerEngine
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.cluster.engines.swarm.engine import SwarmEngine

INTERFACES = {"hosts": RemoteHosts, "containers": Containers, "processes": Processes}
ENGINES = {
    "docker": lambda: DockerEngine(SimpleNamespace(), Isolation(), shares_kernel=True),
    "local": LocalEngine,
    "swarm": lambda: SwarmEngine(SimpleNamespace()),
}


def list_methods(interface):
    members = inspect.getmembers(interface, lambda member: callable(member) or isinstance(member, property))
    return {name for name, _ in members if not name.startswith("_")}


def test_engine_has_at_most_24_methods():
    """What only some engines can do belongs into one of the other interfaces."""
    assert "observe" in list_methods(Engine)
    assert len(list_methods(Engine)) <= 24


@pytest.mark.parametrize(
    ("name", "parts"), [("docker", ["containers", "processes"]), ("local", ["processes"]), ("swarm", ["hosts"])]
)
def test_an_engine_has_an_interface_completely_or_not_at_all(name, parts):
    engine = ENGINES[name]()
    assert [part for part in INTERFACES if getattr(engine, part) is not None] == parts
    for part in parts:
        assert list_methods(INTERFACES[part]) <= vars(type(getattr(engine, part))).keys()


def test_the_name_of_an_engine_tells_whether_it_has_hosts():
    assert {name for name in selection.ENGINES if ENGINES[name]().hosts} == selection.REMOTE_ENGINES
