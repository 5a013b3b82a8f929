"""Clients that compete, and nodes that print sentences, on the local engine."""

from node_runtime.protocol.config import KEPT_LOG_FILE
from tests.support.waiting import until
from votesync_cli.evidence.votelog.blocks import parse_file_rounds


def list_writers(cluster):
    """The writers of each round."""
    return [{block.node for block in each.blocks} for each in parse_file_rounds(cluster.data().splitlines(keepends=True))]


def test_clients_that_start_one_after_the_other_share_their_rounds(make_cluster):
    cluster = make_cluster("compete", 3)
    cluster.up("--messages", "3", "--round-window", "1000")
    cluster.cli("wait")
    assert list_writers(cluster) == [{0, 1, 2}] * 3
    assert "PASS: 9 messages; 11 rules hold." in cluster.cli("verify").stdout


def test_a_client_sends_although_the_others_never_start(make_cluster):
    cluster = make_cluster("alone", 1)
    cluster.up("--clients", "2", "--messages", "1")
    cluster.cli("wait")
    cluster.cli("start", "client_2")
    cluster.cli("wait")
    assert b"message: 2" in cluster.data()


def test_with_text_logs_the_vote_log_is_a_file_that_commands_read(make_cluster):
    cluster = make_cluster("text", 1)
    cluster.up("--logs", "text", "--messages", "2")
    cluster.cli("wait")
    assert [row["count"] for row in cluster.rows("tail", "--no-follow", "--event", "round")] == [1, 1]
    logs = cluster.project.state_dir / "local" / cluster.name
    printed = (logs / "cluster_sync_1.log").read_text()
    assert printed.count("node 0 proposed 1 message") == 2
    assert "{" not in printed
    assert (logs / "client_1.log").read_text() == "client 0: 2 of 2 messages acknowledged\n"
    cluster.cli("down", "--no-keep")
    cluster.cli("verify", "--strict")
    assert len(cluster.rows("tail", "--event", "round")) == 2


def test_a_kept_vote_log_stays_within_its_limit(make_cluster):
    cluster = make_cluster("bounded", 1)
    (cluster.directory / "compose.override.yml").write_text('services: {cluster_sync_1: {environment: {LOG_BYTES: "262144"}}}')
    cluster.up("--logs", "text", "--messages", "1000")
    cluster.cli("wait")
    log = cluster.project.nodes[0].data_dir / KEPT_LOG_FILE
    assert log.stat().st_size > 2 * 262144
    until(lambda: log.stat().st_blocks * 512 <= 262144, "old lines are removed")
    cluster.cli("down", "--no-keep")
    (majority,) = (row for row in cluster.rows("verify") if row.get("rule") == "majority")
    assert 0 < majority["coverage"]["checked"] < 1000
