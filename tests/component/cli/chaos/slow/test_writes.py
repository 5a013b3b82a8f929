"""`chaos --kinds slow` with real leases, on local processes."""

import contextlib
import json
import re
import shutil
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from tests.support.cli import ROOT, votesync
from tests.support.waiting import LIMIT, until
from votesync_cli.chaos.slow import plan as slow_plan
from votesync_cli.chaos.slow import turn_gate
from votesync_cli.chaos.slow.lease import Lease
from votesync_cli.cluster.engines.local.engine import LocalEngine
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.operations.up import steps
from votesync_cli.verify.decision import read_conclusion
from votesync_cli.verify.finding import Question

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has leases")
VARIABLES = {"BIND": "0.0.0.0", "PORT": "5000", "CLUSTER_PORT": "6000", "SHARED_DIR": "/shared", "PEERS": "0=a:6000,1=b:6000"}
VARIABLES["PRINTS"] = "\x1b[31m[bold]my `turn`\x1b[0m\x1b[2J"


@pytest.fixture
def lease(tmp_path):
    (tmp_path / "output.txt").write_text("first\n", "utf-8")
    with contextlib.closing(Lease(LocalEngine(), SimpleNamespace(output=tmp_path / "output.txt"))) as lease:
        lease.send_request("take")
        until(lambda: lease.send_request("look") or lease.size, "the lease is taken")
        yield lease


def test_writers_wait_until_the_holder_ends_and_readers_do_not(lease, tmp_path):
    writers = [subprocess.Popen(["sh", "-c", "echo next >> output.txt"], cwd=tmp_path) for _ in range(3)]
    until(lambda: lease.send_request("look") or len(lease.waiting) == 3, "all wait")
    assert {family[0] for family in lease.waiting} == {writer.pid for writer in writers}
    assert (tmp_path / "output.txt").read_text("utf-8") == "first\n"
    lease.close()
    assert [writer.wait(LIMIT) for writer in writers] == [0, 0, 0]


CHANGING_LOCKS = """
import fcntl, itertools, tempfile
files = [tempfile.TemporaryFile() for _ in range(200)]
print(flush=True)
for operation in itertools.cycle([fcntl.LOCK_EX, fcntl.LOCK_UN]):
    for file in files:
        fcntl.flock(file, operation)
"""


def test_a_writer_is_seen_at_every_look_while_other_locks_of_the_machine_change(lease, tmp_path):
    writer = subprocess.Popen(["sh", "-c", "echo next >> output.txt"], cwd=tmp_path)
    until(lambda: lease.send_request("look") or lease.waiting, "the writer waits")
    with subprocess.Popen([sys.executable, "-c", CHANGING_LOCKS], stdout=subprocess.PIPE) as other:
        try:
            other.stdout.readline()
            seen = {lease.send_request("look") or tuple(family[0] for family in lease.waiting) for _ in range(300)}
        finally:
            other.kill()
    lease.close()
    assert writer.wait(LIMIT) == 0
    assert seen == {(writer.pid,)}


def test_a_file_that_grows_in_spite_of_the_lease_is_noticed(lease, tmp_path):
    (tmp_path / "new.txt").write_text("first\nsecond\n", "utf-8")
    (tmp_path / "new.txt").replace(tmp_path / "output.txt")
    lease.send_request("look")
    assert lease.problem == "The file grew in spite of a lease on it."


def test_a_file_system_that_refuses_leases_gets_the_advice_to_move_the_project(tmp_path):
    """Linux refuses a lease on a directory with the same error as on a Windows drive in WSL."""
    (tmp_path / "entry").touch()
    with contextlib.closing(Lease(LocalEngine(), SimpleNamespace(output=tmp_path))) as lease:
        lease.send_request("take")
        until(lambda: lease.send_request("look") or lease.problem, "the lease is refused")
    assert "Move the project to a Linux file system; in WSL, out of /mnt/c" in lease.problem


def write_project(directory, style):
    shutil.copy(ROOT / "tests/support/lone_writer.py", directory / "node.py")
    node = {"build": ".", "command": ["python3", "node.py"], "volumes": ["./shared_data:/shared"], "stop_grace_period": "1s"}
    services = {name: node | {"environment": VARIABLES | {"ID": index, "STYLE": style}} for index, name in enumerate("ab")}
    (directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")


def run_slow_test(directory, style, code):
    write_project(directory, style)
    try:
        votesync(directory, "up", "--engine", "local")
        rows = votesync(directory, "chaos", "--kinds", "slow", "--for", "600s", "--json", code=code).stdout.splitlines()
        return [json.loads(row) for row in rows]
    finally:
        votesync(directory, "down")


@pytest.fixture
def short_delays(monkeypatch):
    for name in "_LONG_S", "_SHORT_WRITE_S", "_NODE_PAUSE_S":
        monkeypatch.setattr(slow_plan, name, 0.1)
    monkeypatch.setattr(slow_plan, "_SHORT_PAUSE_S", 0.05)


@pytest.fixture
def short_wait_for_turns(monkeypatch):
    """For nodes that take no turns."""
    for name in "STALL_SECONDS", "IDLE_SECONDS":
        monkeypatch.setattr(turn_gate, name, 0.1)


def test_two_nodes_that_open_the_file_at_once_are_only_a_doubt(tmp_path):
    verdict = run_slow_test(tmp_path, "flock", code=3)[-1]
    assert verdict["reason"] == "possible-two-writers"
    assert "opened the file for writing too" in verdict["sentence"]
    assert verdict["sentence"] in votesync(tmp_path, "verify", code=3).stdout, "`down` has kept the finding"


def test_two_writers_come_with_what_both_had_printed_at_that_moment(tmp_path):
    verdict = run_slow_test(tmp_path, "flock", code=3)[-1]
    heading, *lines = verdict["violation"]
    assert heading == "The last steps of the two nodes were:"
    for node in "01":
        *_, last = (line.partition(" s  ")[2] for line in lines if f"node {node} | prints" in line)
        assert last.rstrip("0123456789") == f"node {node} | prints: [bold]my `turn`\\x1b[2J "


@pytest.mark.usefixtures("short_delays")
def test_a_lock_passes_without_enter_lines_and_no_two_delays_overlap(tmp_path):
    *delays, verdict = run_slow_test(tmp_path, "lock", code=0)
    assert verdict["tested_writes"] == [delay["fault"] for delay in delays].count("slow one")
    assert "The test used a lease, which sees no reads" in verdict["answers"][2]["evidence"]
    times = [delay[key] for delay in delays for key in ("begun", "ended")]
    assert times == sorted(times)


@pytest.mark.usefixtures("short_delays")
def test_a_file_that_stays_open_gets_only_pauses(tmp_path):
    *delays, verdict = run_slow_test(tmp_path, "open file", code=3)
    assert {delay["fault"] for delay in delays} == {"pause one"}
    assert verdict["reason"] == "no-evidence"
    assert "let them open it for each write, and close it afterwards." in verdict["next_step"]
    assert "The test used a lease" in verdict["answers"][2]["evidence"]


def test_a_project_that_is_down_is_tested_with_its_file_as_it_is_and_stopped_again(tmp_path):
    write_project(tmp_path, "flock")
    old = f"Container 7 \nMensagem: client 7 time: 1 - message: 1\n{'#' * 56}\n"
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data/output.txt").write_text(old, "utf-8")
    try:
        done = votesync(tmp_path, "chaos", "--kinds", "slow", "--seed", "1", "--for", "600s", "--engine", "local", code=3)
        assert "running" not in votesync(tmp_path, "ps", "--engine", "local", code=None).stdout
    finally:
        votesync(tmp_path, "down")
    assert "opened the file for writing too" in done.stdout
    assert "  votesync chaos --kinds slow --for 600s --seed 1 --fresh --engine local\n" in done.stdout
    assert (tmp_path / "shared_data/output.txt").read_text("utf-8").startswith(f"{old}Container")


def test_a_project_that_is_down_is_not_blamed_for_the_wrong_order_of_an_earlier_run(tmp_path):
    write_project(tmp_path, "lock")
    old = "".join(f"Container {node} \nMensagem: client {node} time: {9 - node} - message: 1\n" for node in (0, 1))
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data/output.txt").write_text(f"{old}{'#' * 56}\n", "utf-8")
    said = votesync(tmp_path, "chaos", "--kinds", "slow", "--seed", "1", "--engine", "local", code=2).stderr
    assert "output.txt still has a mistake of an earlier run" in said
    assert "run `votesync chaos --kinds slow --seed 1 --fresh --engine local`" in said


@pytest.mark.usefixtures("short_wait_for_turns")
def test_a_file_that_is_empty_after_the_stop_is_named_with_the_copy_of_its_content(tmp_path, monkeypatch):
    monkeypatch.setattr(turn_gate, "_LONGEST_WAIT_S", 0.1)
    write_project(tmp_path, "lock")
    node = (tmp_path / "node.py").read_text("utf-8")
    (tmp_path / "node.py").write_text(node.replace("write_message(count)", "OUTPUT.write_bytes(b'')"), "utf-8")
    (tmp_path / "shared_data").mkdir()
    for _ in range(2):  # the second test finds a copy that exists already
        (tmp_path / "shared_data/output.txt").write_text("100\n", "utf-8")
        options = ["--for", "0.1s", "--drain", "0.1s", "--engine", "local"]
        said = votesync(tmp_path, "chaos", "--kinds", "slow", *options, code=3).stderr
        assert "its stop may leave output.txt in the middle of one" in said
        copy = re.search(r"The old file is in (\S+\.txt)", said)[1]
        assert (tmp_path / copy).read_text("utf-8") == "100\n"
    assert len(list((tmp_path / ".votesync/kept").iterdir())) == 1


OLD_LINES = "".join(f"line {number}\n" for number in range(2000))
DAMAGING_NODE = """
import os, pathlib, signal, socket, time
file = pathlib.Path(os.environ["SHARED_DIR"], "output.txt")
signal.signal(signal.SIGTERM, lambda *_: ({at_stop}, os._exit(0)))
{at_start}
servers = [socket.create_server((os.environ["BIND"], int(os.environ[name]))) for name in ("PORT", "CLUSTER_PORT")]
time.sleep(9999)
"""


def run_damaging_nodes(directory, at_start="None", at_stop="None"):
    """Test two nodes, with a client, on a file with old lines. Return the output, and the copy that it names first."""
    write_project(directory, "lock")
    (directory / "node.py").write_text(DAMAGING_NODE.format(at_start=at_start, at_stop=at_stop), "utf-8")
    (directory / "client.py").write_text("import time; time.sleep(9999)", "utf-8")
    compose = json.loads((directory / "compose.yml").read_text("utf-8"))
    compose["services"]["client"] = {"build": ".", "command": ["python3", "client.py"], "x-votesync": {"role": "client"}}
    (directory / "compose.yml").write_text(json.dumps(compose), "utf-8")
    (directory / "shared_data").mkdir()
    (directory / "shared_data/output.txt").write_text(OLD_LINES, "utf-8")
    options = ["--for", "0.1s", "--drain", "0.1s", "--engine", "local"]
    done = votesync(directory, "chaos", "--kinds", "slow", *options, code=None)
    said = done.stderr + done.stdout
    return said, re.search(r"What output.txt has now is also kept in (\S+\.txt)", said)[1]


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param({"at_start": "file.write_text('')"}, id="emptied at the start"),
        pytest.param({"at_start": "os.truncate(file, 9000)"}, id="cut before the client starts"),
        pytest.param({"at_stop": "file.unlink(missing_ok=True)"}, id="removed at the stop"),
    ],
)
@pytest.mark.usefixtures("short_wait_for_turns")
def test_the_content_from_before_the_test_is_kept_and_its_loss_is_reported(tmp_path, damage):
    said, copy = run_damaging_nodes(tmp_path, **damage)
    assert (tmp_path / copy).read_text("utf-8") == OLD_LINES
    assert f"output.txt no longer has all that it had before the test. The old file is in {copy}." in said


@pytest.mark.usefixtures("short_wait_for_turns")
@pytest.mark.parametrize("at_stop", ["None", "file.write_text('')"], ids=["no write", "a rewrite would begin during the stop"])
def test_a_file_that_keeps_its_content_gets_no_report_of_a_loss(tmp_path, at_stop):
    said, _ = run_damaging_nodes(tmp_path, at_stop=at_stop)
    assert (tmp_path / "shared_data/output.txt").read_text("utf-8") == OLD_LINES
    assert "Stopping the project" in said
    assert "The old file is in" not in said


@pytest.mark.usefixtures("short_wait_for_turns")
def test_the_content_from_before_the_test_is_kept_if_the_start_fails(tmp_path):
    _, copy = run_damaging_nodes(tmp_path, at_start="os.truncate(file, 9000); exit(1)")
    assert (tmp_path / copy).read_text("utf-8") == OLD_LINES


@pytest.mark.usefixtures("short_wait_for_turns")
def test_the_content_from_before_the_test_is_kept_on_a_disk_with_little_room(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=10**9, free=2 * len(OLD_LINES)))
    _, copy = run_damaging_nodes(tmp_path, at_start="file.write_text('')")
    assert (tmp_path / copy).read_text("utf-8") == OLD_LINES


LEDGER = "opening 1000\ncount 0\n"
SLOW_TEST = ["chaos", "--kinds", "slow", "--engine", "local"]


def write_ledger_project(directory, style):
    """Write a project whose nodes are within a rewrite nearly all the time. Return its file."""
    write_project(directory, style)
    shutil.copy(ROOT / "tests/support/rewriting_node.py", directory / "node.py")
    compose = json.loads((directory / "compose.yml").read_text("utf-8"))
    for service in compose["services"].values():
        service["environment"] |= {"FILE": "output.txt", "PORTS": "PORT CLUSTER_PORT"}
    (directory / "compose.yml").write_text(json.dumps(compose), "utf-8")
    (directory / "shared_data").mkdir()
    (directory / "shared_data/output.txt").write_text(LEDGER, "utf-8")
    return directory / "shared_data/output.txt"


def test_without_room_for_a_copy_no_node_is_started(tmp_path, monkeypatch):
    write_ledger_project(tmp_path, "lock")
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=10**9, free=41))
    said = votesync(tmp_path, *SLOW_TEST, code=EnvironmentFault.exit_code).stderr
    assert "no room for a copy of shared_data/output.txt: that needs 42 free bytes in .votesync/kept" in said
    assert not (tmp_path / ".votesync/local").exists()


def test_a_file_that_is_incomplete_only_within_each_turn_is_whole_afterwards_and_gets_no_report_of_a_loss(tmp_path):
    ledger = write_ledger_project(tmp_path, "same")
    done = votesync(tmp_path, *SLOW_TEST, "--for", "1s", "--drain", "0.1s", code=None)
    assert ledger.read_text("utf-8") == LEDGER
    assert "no longer has" not in done.stdout + done.stderr


def test_ctrl_c_in_the_last_steps_of_the_start_stops_the_project_too(tmp_path, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    ledger = write_ledger_project(tmp_path, "same")
    monkeypatch.setattr(steps, "_report_result", interrupt)
    try:
        assert "the project is stopped again" in votesync(tmp_path, *SLOW_TEST, code=130).stderr
        assert "running" not in votesync(tmp_path, "ps", "--engine", "local", code=None).stdout
        assert ledger.read_text("utf-8") == LEDGER
    finally:
        votesync(tmp_path, "down")


@pytest.mark.long
def test_the_file_is_whole_after_a_finding(tmp_path):
    ledger = write_ledger_project(tmp_path, "no lock")
    assert "opened the file for writing too" in votesync(tmp_path, *SLOW_TEST, "--for", "600s", code=None).stdout
    assert re.fullmatch(r"opening 1000\ncount \d+\n", ledger.read_text("utf-8"))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=["Ctrl-C", "SIGTERM"])
@pytest.mark.parametrize("has_started", [True, False], ids=["during the test", "during the start"])
def test_the_file_is_whole_after_an_interruption_and_the_printed_commands_put_the_old_one_back(tmp_path, number, has_started):
    ledger = write_ledger_project(tmp_path, "lock")
    if not has_started:  # `up` waits for the ports
        (tmp_path / "compose.yml").write_text((tmp_path / "compose.yml").read_text().replace("PORT CLUSTER_PORT", ""))
    command = [sys.executable, "-m", "votesync_cli", *SLOW_TEST, "--for", "600s"]
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as process:
        until(ledger.with_name("has-written").exists, "a turn has ended")
        until(lambda: not has_started or list(tmp_path.glob(".votesync/runs/*/run.json")), "the start has ended")
        process.send_signal(number)
        said = process.communicate(timeout=LIMIT)[1]
    assert process.returncode == 130
    assert re.fullmatch(r"opening 1000\ncount [1-9]\d*\n", ledger.read_text("utf-8"))
    assert "running" not in votesync(tmp_path, "ps", "--engine", "local", code=None).stdout
    (line,) = (line for line in said.splitlines() if " && " in line)
    subprocess.run(
        ["sh", "-c", f'votesync() {{ "$0" -m votesync_cli "$@"; }}; {line}', sys.executable], cwd=tmp_path, check=True
    )
    assert ledger.read_text("utf-8") == LEDGER


FEW_WRITES = """
import fcntl, os, time
output = os.environ["SHARED_DIR"] + "/output.txt"
open(output, os.environ["FIRST_MODE"]).close()
open(f"{output}.{os.environ['ID']}", "w").close()
while not os.path.exists(f"{output}.0") or not os.path.exists(f"{output}.1"):
    time.sleep(0.01)
for number in range(3):
    with open(f"{output}.lock", "a") as lock:
        if os.environ["STYLE"] == "lock":
            fcntl.flock(lock, fcntl.LOCK_EX)
        with open(output, "w" if os.environ["STYLE"] == "rewrite" else "a") as file:
            file.write(f"visit {number} of {os.environ['ID']}\\n")
        time.sleep(0.1)
"""


@pytest.mark.parametrize(
    ("style", "first_mode", "reply", "words"),
    [
        pytest.param("lock", "w", "yes", "tested writes of 2 nodes, no second node", id="all nodes empty the file"),
        pytest.param("lock", "a", "yes", "tested writes of 2 nodes, no second node", id="all nodes create the file"),
        pytest.param("no lock", "w", "probably not", "opened the file for writing too", id="no lock"),
        pytest.param("rewrite", "a", "probably not", "opened the file for writing too", id="a counter without a lock"),
    ],
)
def test_a_fresh_test_judges_the_few_writes_of_nodes_that_exit(tmp_path, monkeypatch, style, first_mode, reply, words):
    for name in "_FIRST_WRITE_S", "_LONG_S":
        monkeypatch.setattr(slow_plan, name, 0.5)
    (tmp_path / "node.py").write_text(FEW_WRITES, "utf-8")
    variables = {"PEERS": VARIABLES["PEERS"], "SHARED_DIR": "/shared", "STYLE": style, "FIRST_MODE": first_mode}
    node = {"build": ".", "command": ["python3", "node.py"], "volumes": ["./shared_data:/shared"]}
    services = {name: node | {"environment": variables | {"ID": index}} for index, name in enumerate("ab")}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
    try:  # the exit code is for the format, since the local engine runs no project that declares its file
        done = votesync(tmp_path, "chaos", "--kinds", "slow", "--fresh", "--engine", "local", "--json", code=1)
    finally:
        votesync(tmp_path, "down")
    answers = read_conclusion(json.loads(done.stdout.splitlines()[-1])).answers
    (writers,) = (each for each in answers if each.question is Question.WRITERS)
    assert writers.answer == reply
    assert words in writers.evidence


def test_a_fresh_test_whose_start_fails_advises_the_same_command(tmp_path):
    write_project(tmp_path, "lock")
    (tmp_path / "node.py").write_text("raise SystemExit(1)", "utf-8")
    said = votesync(tmp_path, "chaos", "--kinds", "slow", "--seed", "1", "--fresh", "--engine", "local", code=1).stderr
    assert "run `votesync chaos --kinds slow --seed 1 --fresh --engine local` again" in said


@pytest.mark.parametrize(("option", "code"), [("--dry-run", 0), ("--nodes=3", 2), ("--kinds=partition", 3)])
def test_a_fresh_test_that_does_not_run_leaves_the_file_in_place(tmp_path, option, code):
    write_project(tmp_path, "lock")
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data/output.txt").write_text("old\n", "utf-8")
    votesync(tmp_path, "chaos", "--kinds", "slow", "--fresh", "--engine", "local", option, code=code)
    assert (tmp_path / "shared_data/output.txt").read_text("utf-8") == "old\n"


def test_two_writers_are_found_on_an_engine_that_cannot_pause(tmp_path, monkeypatch):
    """Rootless Docker has no freezer without a control group for each container."""

    def refuse_pause(*_):
        raise CommandFailed("This engine cannot pause.", "")

    monkeypatch.setattr(LocalEngine, "pause", refuse_pause)
    write_project(tmp_path, "no lock")
    done = votesync(tmp_path, "chaos", "--kinds", "slow", "--for", "600s", "--engine", "local", code=3)
    assert "opened the file for writing too" in done.stdout
