"""Paths in a container are resolved as the container resolves them."""

import pytest

from votesync_cli.cluster.engines.docker.container_facts import resolve_in_root


@pytest.mark.parametrize("link", ["/run/lock", "../run/lock", "../../../run/lock", "/again"])
def test_a_link_never_leads_out_of_the_root(tmp_path, link):
    (tmp_path / "run/lock").mkdir(parents=True)
    (tmp_path / "var").mkdir()
    (tmp_path / "again").symlink_to("/run/lock")
    (tmp_path / "var/lock").symlink_to(link)
    assert resolve_in_root(str(tmp_path), "/var/lock/lab") == f"{tmp_path}/run/lock/lab"


def test_a_loop_of_links_is_an_error(tmp_path):
    (tmp_path / "loop").symlink_to("/loop")
    with pytest.raises(OSError, match="symbolic links"):
        resolve_in_root(str(tmp_path), "/loop")
