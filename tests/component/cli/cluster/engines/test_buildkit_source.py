"""What BuildKit gets of a standalone project."""

import os

from votesync_cli.cluster.engines.docker.images.buildkit import copy_node_source


def test_a_file_from_an_archive_keeps_its_content_and_mode_but_not_its_time(tmp_path):
    file = tmp_path / "node_runtime/run.py"
    file.parent.mkdir()
    file.write_text("edited")
    file.chmod(0o755)
    os.utime(file, (0, 0))
    (tmp_path / "Dockerfile").touch()
    copy = copy_node_source(tmp_path, tmp_path / "build") / "node_runtime/run.py"
    assert (copy.read_text(), copy.stat().st_mode) == ("edited", file.stat().st_mode)
    assert copy.stat().st_mtime > 0
