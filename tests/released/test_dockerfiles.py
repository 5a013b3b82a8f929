"""The unedited Dockerfile of a release's standalone project is known, so `up` builds it only after an edit of the source."""

import pytest

from tests.released.replay import HERE, unpack
from votesync_cli.cluster.engines.docker.images.build_context import is_standalone_dockerfile


@pytest.mark.parametrize("release", sorted(path.parent.name for path in HERE.glob("*/standalone.tar.gz")))
def test_the_dockerfile_of_a_release_is_recognized(release, tmp_path):
    dockerfile = (unpack(f"{release}/standalone", tmp_path) / "Dockerfile").read_bytes()
    assert is_standalone_dockerfile(dockerfile)
    assert not is_standalone_dockerfile(dockerfile + b"COPY more /\n")
