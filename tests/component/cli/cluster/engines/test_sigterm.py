"""`up --fresh` skips the grace period of a container only if the engine shows that it ignores SIGTERM.

The answers are those of `ContainerTop` in the Engine API, which runs `ps` on the host (moby, daemon/top_unix.go).
"""

import contextlib

import docker
import pytest

from tests.support.docker_api import FakeDocker
from tests.support.sketches import sketch_project
from votesync_cli.cluster.engines.docker.sigterm import ignores_sigterm

PYTHON = ["7", "0000000000000002", "0000000000000000"]
SHELL = ["6", "0000000000010002", "0000000000000000"]
HANDLER = ["7", "0000000000004002", "0000000000000000"]
BLOCKING = ["7", "0000000000000002", "0000000000004000"]
SIGTERM = "POST /containers/c/kill?signal=SIGTERM"


@pytest.fixture
def fake():
    with FakeDocker() as fake:
        fake.on("POST", "/containers/c/kill", {})
        yield fake


def is_found_to_ignore(fake, before=(PYTHON,), after=(PYTHON,), titles=("PID", "CAUGHT", "BLOCKED"), **inspected):
    """Ask about a container that has these processes `before` and `after` the signal."""

    def list_processes(exchange):
        exchange.say({"Titles": titles, "Processes": after if SIGTERM in fake.asked else before})

    fake.on("GET", "/containers/c/top", list_processes)
    with docker.APIClient(base_url=fake.host, version="1.41") as api:
        return ignores_sigterm(api, {"Id": "c", "Config": {}, "HostConfig": {}, **inspected})


def test_a_container_ignores_sigterm_if_no_process_catches_or_blocks_it(fake):
    assert is_found_to_ignore(fake, before=[SHELL, PYTHON], after=[SHELL, PYTHON])


def test_a_program_that_wakes_up_from_sigwait_keeps_its_time(fake):
    assert not is_found_to_ignore(fake, before=[PYTHON], after=[BLOCKING])


@pytest.mark.parametrize(
    "container",
    [
        pytest.param({"before": [HANDLER]}, id="a program with a handler"),
        pytest.param({"before": [SHELL, HANDLER]}, id="a child with a handler"),
        pytest.param({"before": [BLOCKING]}, id="a program that reads a signalfd"),
        pytest.param({"HostConfig": {"Init": True}}, id="a service with init"),
        pytest.param({"Config": {"StopSignal": "SIGINT"}}, id="an image with another STOPSIGNAL"),
        pytest.param({"Config": {"StopTimeout": 30}}, id="a container that was created with a grace period"),
        pytest.param({"titles": ["UID", "PID", "PPID"], "before": [["0", "7", "1"]]}, id="an engine with other columns"),
        pytest.param({"before": [["7", "-", "-"]]}, id="an engine that hides the signals"),
        pytest.param({"before": None}, id="an engine that lists no process"),
    ],
)
def test_a_container_that_may_react_keeps_its_time_and_gets_no_early_signal(fake, container):
    assert not is_found_to_ignore(fake, **container)
    assert SIGTERM not in fake.asked


def test_down_skips_no_grace_period(fake, tmp_path):
    with contextlib.closing(fake.engine()) as engine:
        assert not engine.can_skip_grace_period(sketch_project(tmp_path), "cluster_sync_1")
    assert fake.asked == []
