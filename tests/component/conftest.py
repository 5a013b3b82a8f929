"""Tests that are coroutines, and projects that several files of component tests use."""

import contextlib
import inspect

import pytest

from tests.support import local_projects as toy
from tests.support.waiting import LOOPS, run, until
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.spec import ClusterSpec


def pytest_pyfunc_call(pyfuncitem):
    """An `async def` test runs in an event loop of its own, and fails after the limit of `waiting`."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    fixtures = pyfuncitem.funcargs
    arguments = {name: fixtures[name] for name in inspect.signature(pyfuncitem.obj).parameters}
    run(pyfuncitem.obj(**arguments), fixtures.get("loop", "asyncio"))
    return True


@pytest.fixture(params=LOOPS)
def loop(request):
    """An `async def` test that uses this runs once in each kind of event loop."""
    return request.param


@pytest.fixture
def project(tmp_path):
    """Five nodes into which faults can be injected; nothing of it runs."""
    file = tmp_path / "compose.yml"
    file.write_text(render(ClusterSpec(cluster="c", nodes=5, faults=True, image="i", uid=1, gid=1)))
    return load(find_sources(file, {}), "c")


@pytest.fixture
def launch(tmp_path):
    """Starts toy services on the local engine, by default one node. After the test, `down` has to leave nothing running."""
    toys = []

    def start(*services, directory=tmp_path, name="toy"):
        toys.append(toy.project(directory, *services or [toy.node(directory, 0)], name=name))
        toy.start_all(LocalEngine(), toys[-1])
        return toys[-1]

    yield start
    for project in toys:
        toy.remove_all(LocalEngine(), project)
    toy.sweep(tmp_path)


@pytest.fixture
def local(launch):
    """The local engine."""
    with contextlib.closing(LocalEngine()) as engine:
        yield engine


@pytest.fixture
def waiter(launch):
    """A project whose one toy node has started, and waits for signals."""
    project = launch()
    until(lambda: "up" in toy.log_of(project, "cluster_sync_1"), "the service starts")
    return project
