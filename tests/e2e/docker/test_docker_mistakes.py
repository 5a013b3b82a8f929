"""What the commands say about a student's mistakes on Docker."""

import pytest

from tests.support.docker_assignment import UP, remove_images
from tests.support.mistakes import MISTAKES, check_commands

# Each case builds an image. These two run for every change: one for `up`, and one for the commands after it.
QUICK = "node that another awaits", "node later"


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name in QUICK else pytest.mark.long) for name in MISTAKES])
def test_the_first_command_names_the_service_of_the_compose_file_and_shows_its_error(make_cluster, request, name):
    cluster = make_cluster("mistake")
    request.addfinalizer(lambda: remove_images(cluster))
    check_commands(cluster, MISTAKES[name], *UP)
