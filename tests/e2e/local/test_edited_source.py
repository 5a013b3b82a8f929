"""A standalone project whose source a student has edited: every command says what is true, and names the edit."""

import json

import pytest

from tests.support.cli import ROOT


def start_edited(make_cluster, name, *edits, nodes=1):
    """Start a standalone project after these edits, each a file of node_runtime, a text and its replacement."""
    cluster = make_cluster(name, nodes)
    cluster.cli("generate", "--standalone", "--nodes", str(nodes), "--messages", "2", "--round-window", "1000")
    for file, old, new in edits:
        path = cluster.directory / "node_runtime" / file
        text = path.read_text("utf-8")
        assert old in text
        path.write_text(text.replace(old, new), "utf-8")
    cluster.up()
    cluster.cli("wait")
    return cluster


def read_printed(cluster, service):
    return (cluster.project.state_dir / "local" / cluster.name / f"{service}.log").read_text("utf-8")


def verify_failing(cluster):
    total = json.loads(cluster.cli("--json", "verify", code=1).stdout.splitlines()[-1])
    return total["failed"], " ".join(total["notes"])


def test_own_events_and_log_records_are_shown(make_cluster):
    line = '        core.counters["rounds"] += 1\n'
    added = '        core.trace("my_note", x={1})\n        import logging\n        logging.info("round %s", "proposed")\n'
    cluster = start_edited(make_cluster, "notes", ("core/replication.py", line, line + added))
    printed = read_printed(cluster, "cluster_sync_1")
    assert printed.count("node 0 logs my_note: x={1}\n") == printed.count("round proposed\n") == 2
    assert read_printed(cluster, "client_1") == "client 0: 2 of 2 messages acknowledged\n"
    assert "node 0 logs my_note: x={1}" in cluster.cli("tail", "--no-follow").stdout
    cluster.cli("verify", "--strict")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("Mensagem", "Message"),
        pytest.param("} time: ", "} hora: ", marks=pytest.mark.long),
        pytest.param('b"#" * 56', 'b"-" * 20', marks=pytest.mark.long),
    ],
)
def test_lines_of_another_form_are_not_called_lost(make_cluster, old, new):
    cluster = start_edited(make_cluster, "form", ("protocol/blocks.py", old, new))
    failed, notes = verify_failing(cluster)
    assert failed == ["framing"]
    assert "The lines have another form" in notes
    assert "was edited: node_runtime/protocol/blocks.py." in notes
    tail = cluster.cli("tail", "--no-follow")
    assert "not found" not in tail.stdout
    assert "was edited: node_runtime/protocol/blocks.py." in tail.stderr

    cluster.cli("stop", "all")
    cluster.project.output.write_bytes(b"".join(cluster.data().splitlines(keepends=True)[2:]))
    failed, _ = verify_failing(cluster)
    assert ("no-loss" if "#" in old else "agreement") in failed, "the first message was deleted"


def test_damage_is_reported_alike_with_and_without_a_comment_in_the_source(make_cluster):
    cluster = start_edited(make_cluster, "loss")
    cluster.cli("stop", "all")
    source = cluster.directory / "node_runtime/protocol/blocks.py"
    original = source.read_text("utf-8")
    data = cluster.data()
    lines = data.splitlines(keepends=True)
    damaged_files = [
        b"".join([lines[0], *lines[2:]]),
        b"x\nx\n",
        data.replace(b"\n", b"\r\n"),
        data.replace(b"Mensagem", b"Message"),
    ]
    note = "The source of the nodes was edited: node_runtime/protocol/blocks.py. These rules are those of the unedited nodes."
    for damaged in damaged_files:
        cluster.project.output.write_bytes(damaged)
        source.write_text(original, "utf-8")
        unedited = " ".join(cluster.cli("verify", code=1).stdout.split())
        source.write_text(original + "# read on Monday\n", "utf-8")
        edited = " ".join(cluster.cli("verify", code=1).stdout.split())
        assert note in edited
        assert edited.replace(f"{note} ", "") == unedited


@pytest.mark.long
def test_another_order_that_all_nodes_accept_fails_the_rule_order(make_cluster):
    reverse = ("core/rounds.py", "messages.sort()", "messages.sort(reverse=True)")
    accept = ("core/rounds.py", "if not is_sorted(round_):", "if False:")
    failed, notes = verify_failing(start_edited(make_cluster, "order", reverse, accept, nodes=3))
    assert failed == ["order"]
    assert "was edited: node_runtime/core/rounds.py." in notes


def test_the_links_of_a_standalone_project_print_sentences_and_keep_their_records(make_cluster):
    cluster = make_cluster("quiet", 2)
    (cluster.directory / "node.py").write_bytes((ROOT / "examples/nodes/timestamp_vote.py").read_bytes())
    cluster.cli("generate", "--standalone", "--nodes", "2", "--messages", "2", "--node", "python node.py")
    cluster.up()
    cluster.cli("wait")
    cluster.cli("fault", "delay", "all", "1ms")
    assert "fault injected" in cluster.cli("tail", "--no-follow").stdout
    assert "permission" in cluster.cli("timeline").stdout
    cluster.cli("stop", "links")
    printed = read_printed(cluster, "links")
    assert "fault injected" in printed
    assert '{"' not in printed + read_printed(cluster, "client_1")


@pytest.mark.long
def test_restart_waits_for_a_node_of_your_own_that_fails_before_it_listens(make_cluster):
    cluster = make_cluster("typo", 1)
    program = cluster.directory / "node.py"
    program.write_bytes((ROOT / "examples/nodes/timestamp_vote.py").read_bytes())
    cluster.up("--clients", "0", "--node", "python node.py")
    program.write_text("import time\ntime.sleep(1)\nraise SystemExit('my mistake')\n", "utf-8")
    assert "keep their old code" in cluster.cli("up").stdout
    done = cluster.cli("restart", "all", code=1)
    assert "Restarted" not in done.stdout
    assert "my mistake" in done.stderr
