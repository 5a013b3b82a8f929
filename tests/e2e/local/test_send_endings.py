"""However a stream of `send` is disturbed, each line that it has read is written once, or it says what became of it."""

import json
import os
import random
import signal
import subprocess
import time

import pytest

from tests.e2e.workspace import Workspace
from tests.support.long import mostly_long
from tests.support.send_law import Stream
from tests.support.waiting import LIMIT, until

SIGNALS = {"SIGINT": 130, "SIGTERM": -signal.SIGTERM, "SIGHUP": -signal.SIGHUP}
PATIENT = ("--timeout", str(LIMIT))


@pytest.fixture(scope="module")
def three(share_cluster):
    cluster = share_cluster("three", 3)
    cluster.up("--clients", "0", "--insecure")
    return cluster


def begin_stream(cluster, seed, *words):
    """Return a stream that has flowed until a moment which the seed chooses."""
    chance = random.Random(seed)
    moment = chance.randint(1, 200)
    stream = Stream(cluster, seed, chance, *words)
    stream.await_acks(moment)
    return stream


@pytest.mark.parametrize(("name", "seed"), mostly_long([(name, seed) for name in SIGNALS for seed in range(5)], 3))
def test_a_signal_loses_no_line_that_was_read(three, name, seed):
    stream = begin_stream(three, f"{name}-{seed}", *PATIENT)
    stream.process.send_signal(getattr(signal, name))
    if name == "SIGTERM":
        stream.process.terminate()  # `timeout` sends it twice
    stream.finish()
    assert stream.process.returncode == SIGNALS[name]
    assert "may be written" not in stream.said
    assert "read but not sent" not in stream.said
    stream.check_account()


OUTAGES = [
    (fault, ending, seed) for fault in ("pause", "kill") for ending in ("timeout", "SIGTERM", "Ctrl-C") for seed in (0, 1)
]


@pytest.mark.parametrize(("fault", "ending", "seed"), mostly_long(OUTAGES, 1))
def test_an_outage_is_accounted_for_and_the_advice_continues_without_duplicates(three, fault, ending, seed):
    session = ("--session", f"named-{fault}-{ending}") if seed else ()
    stream = begin_stream(
        three, f"{fault}-{ending}-{seed}", *session, *(("--timeout", "5") if ending == "timeout" else PATIENT)
    )
    nodes = random.Random(stream.tag).sample("012", 2)
    for node in nodes:
        three.cli(fault, node)
    try:
        began = time.monotonic()
        if ending == "SIGTERM":
            stream.process.terminate()
        elif ending == "Ctrl-C":
            stream.process.send_signal(signal.SIGINT)
            until(lambda: "Press Ctrl-C again" in stream.said or stream.process.poll() is not None, "send waits or ends")
            stream.process.send_signal(signal.SIGINT)
        stream.finish()
        assert ending != "SIGTERM" or time.monotonic() - began < 10, "`docker stop` would have killed it"
    finally:
        for node in nodes:
            three.cli("unpause" if fault == "pause" else "start", node)
    three.cli("send", *PATIENT, "the cluster is back")
    assert stream.process.returncode != 0
    stream.check_account()
    three.cli("verify")


def renew_token(cluster):
    cluster.cli("down")
    token = next(cluster.directory.glob(".votesync/**/clients/token"))
    token.write_text("another-token-that-is-long-enough-to-be-one\n")
    cluster.cli("up", "--engine", "local")


def restart(cluster):
    cluster.cli("down")
    cluster.cli("up", "--engine", "local")


CHANGES = {
    "tls": [lambda cluster: cluster.up("--tls")],
    "token": [lambda cluster: cluster.up("--tls"), renew_token, lambda cluster: cluster.up("--no-tls")],
    "restart": [restart],
    "members": [lambda cluster: cluster.cli("up", "--nodes", "3"), lambda cluster: cluster.cli("kill", "0")],
}


@pytest.mark.parametrize("name", ["tls", *(pytest.param(name, marks=pytest.mark.long) for name in list(CHANGES)[1:])])
def test_a_stream_goes_on_across_a_change_of_the_cluster(make_cluster, name):
    cluster = make_cluster(name, 1)
    cluster.up("--clients", "0", "--insecure")
    stream = begin_stream(cluster, name, *PATIENT)
    for change in CHANGES[name]:
        change(cluster)
        stream.await_acks(100)
    stream.end_input()
    stream.finish()
    stream.check_all_written()
    cluster.cli("verify")


@pytest.mark.long
def test_sigterm_ends_it_although_the_reader_of_its_output_hangs(three):
    (three.directory / "many").write_text("unread acknowledgement\n" * 100_000)
    with (three.directory / "many").open() as lines, three.begin("send", stdin=lines, stdout=subprocess.PIPE) as sending:
        sending.stdout.readline()
        sending.terminate()
        assert sending.wait(LIMIT) == -signal.SIGTERM
        count = three.data().count(b"unread acknowledgement")
        assert f"up to line {count}." in sending.stderr.read()


def test_sighup_stays_ignored_under_nohup(three):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with three.begin("send", preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_IGN), **pipes) as sending:
        for _ in range(3):
            print("under nohup", file=sending.stdin, flush=True)
            assert "round" in sending.stdout.readline()
            sending.send_signal(signal.SIGHUP)
        assert sending.communicate(timeout=LIMIT) == ("", "")
    assert sending.returncode == 0


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_an_output_that_cannot_be_written_ends_it_with_the_account(three):
    with open("/dev/full", "w") as full, three.begin("send", "a", "b", stdout=full) as sending:
        said = sending.communicate(timeout=LIMIT)[1]
    assert sending.returncode == 4
    assert "2 lines were written, up to line 2." in said


def test_where_there_is_no_project_the_variable_names_the_cluster(three, tmp_path):
    (tmp_path / "team.votesync").write_text(three.cli("access").stdout)
    addresses = ",".join(json.loads(three.cli("access").stdout)["nodes"].values())
    for number, where in enumerate((three.directory, tmp_path / "team.votesync", addresses)):
        Workspace(tmp_path / "elsewhere", VOTESYNC=str(where)).cli("send", f"by variable {number}")
    (tmp_path / "elsewhere" / "compose.yml").write_text("services:\n  web:\n    build: .\n")
    Workspace(tmp_path / "elsewhere", VOTESYNC=addresses).cli("send", "by variable, beside another program's compose file")
    Workspace(three.directory, VOTESYNC=str(tmp_path / "missing")).cli("send", "by variable, which a project overrules")
    assert three.data().count(b"by variable") == 5
    failed = Workspace(tmp_path / "elsewhere", VOTESYNC=str(tmp_path / "missing")).cli("send", "x", code=2)
    assert "$VOTESYNC names no cluster" in failed.stderr
