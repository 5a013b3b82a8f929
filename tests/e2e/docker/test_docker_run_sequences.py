"""The laws of `tests/support/run_sequences.py`, with containers and the real Compose."""

import pytest

from tests.e2e.docker.docker_cluster import find_installed_compose, format_compose_up
from tests.support.docker_assignment import remove_images
from tests.support.run_sequences import BuiltInSequence, PlainSequence, generate_steps

pytestmark = pytest.mark.long


@pytest.mark.parametrize("kind", ["built-in", "appending", "emptying"])
@pytest.mark.parametrize("seed", range(3))
def test_every_display_agrees_with_who_wrote_what_beside_compose(make_cluster, base_image, seed, kind):
    cluster = make_cluster("runs")

    def run_compose(*, starts):
        cluster.compose("down", "--timeout", "0", program=find_installed_compose())
        if starts:
            cluster.compose(program=format_compose_up())

    sequence = (BuiltInSequence if kind == "built-in" else PlainSequence)(cluster.directory, "docker", **cluster.variables)
    vars(sequence).update(compose=run_compose, image=base_image, mode="w" if kind == "emptying" else "a")
    try:
        sequence.play(generate_steps(seed, 8))
    finally:
        run_compose(starts=False)
        remove_images(cluster)
