"""Three hosts in one swarm, each with a Docker Engine of its own."""

import os

import pytest

from tests.hosts.lab import Lab
from tests.hosts.machines import Machines, require_hosts


@pytest.fixture(scope="module")
def three(base_image):
    """Three hosts, all managers, with the base image."""
    require_hosts()
    machines = Machines(f"t{os.getpid()}", 3)
    try:
        machines.run("up", 3)
        machines.load(base_image)
        machines.join()
        yield machines
    finally:
        machines.run("down")


@pytest.fixture
def lab(three, tmp_path):
    """A project on these hosts. It is removed even if its test fails, so that the next one does not wait for its ports."""
    project = Lab(three, tmp_path)
    yield project
    project.votesync("down", code=None)
