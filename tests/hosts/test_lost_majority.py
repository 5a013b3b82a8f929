"""Two of three hosts are gone for good, and the cluster goes on with the third (docs/guides/backup.md)."""

import pytest

from tests.support.waiting import until

pytestmark = pytest.mark.xdist_group("hosts")


@pytest.mark.long
def test_a_cluster_is_recovered_on_the_host_that_is_left(three, lab):
    three.demote((2, 3))
    lab.up("--clients", "1")
    lab.grows("on three hosts")
    assert "still has a majority" in three.votesync(lab.directory, "recover", "--yes", code=1).stderr

    for host in (2, 3):
        three.run("crash", host)
    until(lambda: not lab.is_healthy(0), "node 0 has lost its majority")
    before = lab.votesync("file")
    (done,) = lab.rows("recover", "--yes")
    assert [node["can_vote"] for node in done["nodes"]] == [True, False, False]
    assert len(three.docker(1, "volume", "ls", "--quiet", "--filter", "name=cluster_sync_1").split()) == 1, "it is kept"

    for host in (2, 3):
        three.docker(1, "node", "update", "--availability", "drain", f"hosts-{three.name}-{host}")
    lab.votesync("up")
    lab.grows("after the recovery")
    assert not (lab.directory / ".votesync" / "recovery").exists()

    three.run("boot", 2)
    three.docker(1, "node", "update", "--availability", "active", f"hosts-{three.name}-2")
    lab.grows("while an old host is back")
    lab.finish(lost_votes=True)
    assert lab.votesync("file").startswith(before)
