"""The tracer of the slow test, on real containers."""

import contextlib
import json
import os
import platform
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.e2e.docker.docker_cluster import docker, wipe
from tests.support.cli import ROOT, votesync
from tests.support.waiting import LIMIT, until
from votesync_cli.chaos.slow import stop as slow_stop
from votesync_cli.chaos.slow.accesses import Arrived
from votesync_cli.chaos.slow.tracer import Tracer
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.global_options import GlobalOptions
from votesync_cli.support.programs import find_compose

# Runs the statements of the file `do` once the test has written that, and then creates the file `done`.
WAITING_NODE = """
import os, pathlib, shutil, threading, time
os.chdir("/data")
while not os.path.exists("do"):
    time.sleep(0.01)
exec(open("do").read())
open("done", "w").close()
time.sleep(9999)
"""
# Calls the C library, because Python would repeat an interrupted call. Only a `recv` with a timeout fails without a handler.
RECEIVING_NODE = """
import ctypes, errno, signal, socket, struct
handled = []
signal.signal(signal.SIGUSR1, lambda *_: handled.append(1))
inbox = socket.socket(type=socket.SOCK_DGRAM)
inbox.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 9999, 0))
receive = ctypes.CDLL(None, use_errno=True).recv
with open("/data/errors", "a", buffering=1) as log:
    while receive(inbox.fileno(), None, 0, 0):
        print(f"{errno.errorcode.get(ctypes.get_errno())}, handled: {bool(handled)}", file=log)
"""
BANK = """
import fcntl, os, pathlib, time
balance = pathlib.Path("/data/value")
open(f"/data/ready-{os.uname().nodename}", "w").close()
while len(list(balance.parent.glob("ready-*"))) < 2:
    time.sleep(0.01)
for turn in range(5):
    early = balance.read_text() if os.environ["STYLE"] == "reads early" else ""
    with open("/data/lock", "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        balance.with_name("new").write_text(str(int(early or balance.read_text()) + 10))
        balance.with_name("new").replace(balance)
"""


@pytest.fixture
def make_project(tmp_path, base_image):
    """Writes a project whose nodes a and b run a program, and share data/value with the content 100."""
    if not find_compose()[0]:
        pytest.skip("Docker Compose is not installed")
    names = []

    def make(program, *, settings=(), **environment):
        names.append(f"trace{os.getpid()}-{len(names)}")
        directory = tmp_path / names[-1]
        (directory / "data").mkdir(parents=True)
        (directory / "data/value").write_text("100", "utf-8")
        (directory / ".env").write_text("VOTESYNC_OUTPUT=data/value\n", "utf-8")
        node = {"image": base_image, "init": True, "environment": environment, "volumes": ["./data:/data"]}
        commands = {"a": program, "b": program if environment else "import time; time.sleep(9999)"}
        services = {
            name: node | {"command": ["python3", "-c", command], **dict(settings)} for name, command in commands.items()
        }
        (directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
        return directory

    yield make
    for name in names:
        wipe(name)


@contextlib.contextmanager
def open_tracer(directory, **options):
    """Yield a tracer that follows the containers which a project has."""
    with (
        contextlib.chdir(directory),
        open_project(GlobalOptions()) as (engine, project),
        contextlib.closing(Tracer(engine.containers, project, 1, **options)) as tracer,
    ):
        if "control group" in tracer.problem:
            pytest.skip(tracer.problem)
        assert tracer.problem == ""
        tracer.follow_containers(engine.containers.name_containers(project))
        yield tracer


@contextlib.contextmanager
def trace(directory, statements):
    """Start a project, let its node a run these statements under the tracer, and yield the tracer."""
    votesync(directory, "up", "--no-wait")
    with open_tracer(directory) as tracer:
        until(lambda: all(list_tracers(directory.name)), "both nodes are traced")
        (directory / "data/next").write_text(statements, "utf-8")
        (directory / "data/next").rename(directory / "data/do")
        yield tracer


def list_tracers(project):
    """Return the ID of the process that traces each process of a project's nodes, or 0."""
    ids = docker("ps", "--quiet", "--filter", f"label=com.docker.compose.project={project}", "--filter", "volume=/data").split()
    pids = [pid for each in ids for pid in docker("top", each, "-eo", "pid").split()[1:]]
    return [int(Path(f"/proc/{pid}/status").read_text("utf-8").partition("TracerPid:")[2].split()[0]) for pid in pids]


def test_each_way_to_use_the_file_is_seen_and_no_other_file(make_project):
    directory = make_project(WAITING_NODE)
    steps = [
        ("open('value').read()", [("read", 0, b"100")]),
        ("os.truncate('value', 3); os.read(os.open('value', os.O_RDONLY), 1)", [("resize", 3, b""), ("read", 0, b"100")]),
        ("os.write(os.open('/data/value', os.O_WRONLY | os.O_APPEND), b'1')", [("append", 3, b"1")]),
        ("os.pwrite(os.open('value', os.O_WRONLY), b'22', 1)", [("write", 1, b"22")]),
        ("os.writev(os.open('value', os.O_WRONLY), [b'3', b'3'])", [("write", 0, b"33")]),
        ("os.truncate('value', 1)", [("resize", 1, b"")]),
        ("os.ftruncate(os.open('value', os.O_WRONLY), 0)", [("empty", 0, b"")]),
        ("pathlib.Path('new').write_text('4'); os.replace('new', 'value')", [("replace", 0, b"4")]),
        ("pathlib.Path('/tmp/value').write_text('5')", []),
        ("shutil.copyfile('/tmp/value', 'value')", [("empty", 0, b""), ("write", 0, b"5")]),
        ("os.system('echo 6 >> value')", [("append", 1, b"6\n")]),
        ("os.rename('value', 'old'); os.rename('old', 'value')", [("empty", 0, b""), ("replace", 0, b"56\n")]),
        ("t = threading.Thread(target=os.unlink, args=['value']); t.start(); t.join()", [("empty", 0, b"")]),
        ("os.symlink('/etc/passwd', 'new'); os.replace('new', 'value')", [("replace", 0, b"")]),
    ]
    expected = [access for _, accesses in steps for access in accesses]
    with trace(directory, "\n".join(statement for statement, _ in steps)) as tracer:
        done = release_calls_until(
            tracer, lambda done: sum(bool(each.operation) for each in done) >= len(expected), "all calls"
        )
    assert [(event.operation, event.start, event.text) for event in done if event.operation] == expected
    assert not tracer.has_missed_change


def release_calls_until(tracer, condition, description):
    """Let every call go on until a condition holds for the list of those that are done, and return that list."""
    done = []

    def release_calls():
        for event in tracer.read_events(0.01):
            if isinstance(event, Arrived):
                tracer.release_call(event.call)
            else:
                done.append(event)
        return condition(done)

    until(release_calls, description)
    return done


def inspect_node(directory, field):
    """Return the ID or another field of node a's container."""
    container = docker("ps", "--all", "--quiet", "--filter", f"name={directory.name}[-_]a[-_]").strip()
    return docker("inspect", f"--format={{{{.{field}}}}}", container).strip()


@pytest.mark.parametrize("init", [pytest.param(False, id="as process 1"), pytest.param(True, id="below an init")])
def test_a_shell_script_is_traced_from_its_start_and_again_after_a_restart(make_project, init):
    script = "echo x >> /data/value; test -e /tmp/crashed || { : > /tmp/crashed; exit 1; }"
    directory = make_project("", settings={"command": ["sh", "-c", script], "init": init, "restart": "on-failure"})
    compose = [*find_compose()[0], "--project-directory", directory, "--file", directory / "compose.yml"]
    subprocess.run([*compose, "up", "--no-start"], check=True, capture_output=True)
    with open_tracer(directory, precedes_nodes=True) as tracer:
        docker("start", inspect_node(directory, "Id"))
        done = release_calls_until(tracer, lambda done: len(done) == 2 or tracer.has_missed_change, "both writes are done")
    assert [(event.operation, event.start) for event in done] == [("append", 3), ("append", 5)]


@pytest.mark.parametrize(
    ("statements", "code"),
    [
        pytest.param("import ctypes; ctypes.string_at(0)", "139", id="a null pointer"),
        pytest.param("import ctypes; threading.Thread(target=ctypes.string_at, args=[0]).start()", "139", id="in a thread"),
        pytest.param("import ctypes, faulthandler; faulthandler.enable(); ctypes.string_at(0)", "139", id="after a handler"),
        pytest.param(
            "import mmap; f = open('do', 'r+b'); m = mmap.mmap(f.fileno(), 1); f.truncate(0); m[0]", "135", id="SIGBUS"
        ),
    ],
)
def test_a_traced_process_1_dies_of_a_fault(make_project, statements, code):
    directory = make_project(WAITING_NODE, settings={"init": False, "stop_signal": "SIGKILL"})
    with trace(directory, statements) as tracer:
        until(lambda: inspect_node(directory, "State.Status") == "exited", "the node has died")
        assert tracer.read_events(0.01) == []
        assert tracer.problem == ""
    assert inspect_node(directory, "State.ExitCode") == code


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the tracer repeats a call only on x86-64")
def test_only_a_signal_with_a_handler_interrupts_a_blocked_recv(make_project):
    directory = make_project(RECEIVING_NODE, settings={"init": False, "stop_signal": "SIGKILL"})
    log = directory / "data/errors"

    def await_recv():
        status = Path("/proc", inspect_node(directory, "State.Pid"), "status")
        until(lambda: log.exists() and "State:\tS" in status.read_text("utf-8"), "the node waits in recv")

    votesync(directory, "up", "--no-wait")
    await_recv()
    with open_tracer(directory) as tracer:
        until(lambda: all(list_tracers(directory.name)), "both nodes are traced")
        for command in ["pause"], ["unpause"], ["kill", "--signal=WINCH"], ["kill", "--signal=USR1"]:
            docker(*command, inspect_node(directory, "Id"))
        until(lambda: "True" in log.read_text("utf-8"), "the handler has run")
        assert tracer.read_events(0.01) == []
    await_recv()
    assert log.read_text("utf-8") == "EINTR, handled: True\n"


def test_a_timeout_ends_although_ignored_signals_keep_coming(make_project):
    statements = """
import select, signal
def send_signals():
    while not os.path.exists("done"):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGCHLD)
        time.sleep(0.01)
threading.Thread(target=send_signals).start()
select.epoll().poll(1)
open("value", "a").write("1")
"""
    directory = make_project(WAITING_NODE)
    with trace(directory, statements) as tracer:
        until(lambda: tracer.read_events(0.05), "the timeout has ended, and the node comes to write")
        assert all(list_tracers(directory.name))


def test_a_change_without_a_traced_call_is_noticed(make_project):
    directory = make_project(WAITING_NODE)
    with trace(directory, "open('value', 'a').write('1')") as tracer:
        release_calls_until(tracer, bool, "the write is done")
        assert not tracer.has_missed_change
        (directory / "data/value").write_text("2002", "utf-8")
        release_calls_until(tracer, lambda _: tracer.has_missed_change, "the change is noticed")


def test_the_tracer_gives_up_once_a_node_maps_the_file_for_writing(make_project):
    statements = "import mmap; file = open('value', 'r+b'); mmap.mmap(file.fileno(), 3, access=mmap.ACCESS_READ);"
    statements += "os.pread(file.fileno(), 3, 0); mmap.mmap(file.fileno(), 3)[:] = b'200'"
    directory = make_project(WAITING_NODE)
    with trace(directory, statements) as tracer:
        (read,) = until(lambda: tracer.read_events(0.01), "the read is held")
        assert tracer.problem == ""
        tracer.release_call(read.call)
        until(lambda: not tracer.read_events(0.01) and tracer.problem, "the tracer has given up")
        until(lambda: (directory / "data/done").exists(), "the node goes on")
    assert "a#1 writes the file through mmap" in tracer.problem
    assert (directory / "data/value").read_text("utf-8") == "200"


@pytest.mark.parametrize(
    ("mode", "texts"),
    [pytest.param("r", [b"200"], id="held before it opens the file"), pytest.param("r+", [], id="it has the old file open")],
)
def test_a_held_read_is_reported_with_the_text_that_it_gets_after_a_rename(make_project, mode, texts):
    directory = make_project(WAITING_NODE)
    events = []
    with trace(directory, f"open('value', '{mode}').read(); open('value', 'a').write('1')") as tracer:
        (read,) = until(lambda: tracer.read_events(0.01), "the read is held")
        (directory / "data/new").write_text("200", "utf-8")
        (directory / "data/new").replace(directory / "data/value")
        tracer.release_call(read.call)
        until(lambda: events.extend(tracer.read_events(0.01)) or any(isinstance(each, Arrived) for each in events), "the write")
    assert [event.text for event in events if event.operation == "read"] == texts


def test_another_project_stays_untraced_and_a_held_node_goes_on_when_the_helper_is_killed(make_project):
    other = make_project(WAITING_NODE)
    votesync(other, "up", "--no-wait")
    directory = make_project(WAITING_NODE)
    with trace(directory, "open('value', 'a').write('1')") as tracer:
        until(lambda: tracer.read_events(0.01), "the write is held")
        assert set(list_tracers(other.name)) == {0}
        assert (directory / "data/value").read_text("utf-8") == "100"
        docker("kill", docker("ps", "--quiet", "--filter", f"name={directory.name}-votesync-tracer").strip())
        until(lambda: (directory / "data/done").exists(), "the node goes on")
        until(lambda: tracer.read_events(0.01) or tracer.problem, "the end of the helper is noticed")
    assert (directory / "data/value").read_text("utf-8") == "1001"
    assert set(list_tracers(directory.name)) == {0}


def run_slow_test(directory, code):
    done = votesync(directory, "chaos", "--kinds", "slow", "--for", "600s", "--json", code=code)
    return json.loads(done.stdout.splitlines()[-1])


def test_a_bank_is_tested_with_its_balance_and_stopped_afterwards(make_project):
    directory = make_project(BANK, STYLE="correct")
    assert run_slow_test(directory, 0)["reason"] == "passed"
    assert (directory / "data/value").read_text("utf-8") == "200"
    assert not docker("ps", "--all", "--quiet", "--filter", f"name={directory.name}-[ab]-").strip()


@pytest.mark.parametrize(
    ("style", "grace_period"),
    [
        pytest.param("lock", "1s", id="correct nodes"),
        pytest.param("no lock", "1s", id="after a finding", marks=pytest.mark.long),
        pytest.param("lock", "3600s", id="the grace period is longer than a call can be held", marks=pytest.mark.long),
    ],
)
def test_nodes_that_rewrite_the_file_are_stopped_between_two_turns(make_project, monkeypatch, style, grace_period):
    monkeypatch.setattr(slow_stop, "LONGEST_HOLD_S", 5.0)
    program = (ROOT / "tests/support/rewriting_node.py").read_text("utf-8")
    directory = make_project(program, STYLE=style, FILE="value", PORTS="")
    compose = json.loads((directory / "compose.yml").read_text("utf-8"))
    for service in compose["services"].values():
        service["stop_grace_period"] = grace_period
    (directory / "compose.yml").write_text(json.dumps(compose), "utf-8")
    said = votesync(directory, "chaos", "--kinds", "slow", "--for", "3s", code=None).stderr
    assert re.fullmatch(r"opening 1000\ncount \d+\n", (directory / "data/value").read_text("utf-8"))
    assert "could not see the end of a turn" not in said


def test_a_node_that_sets_the_file_up_and_waits_by_crashing_is_doubted_by_chaos_and_by_verify(make_project):
    start = "import os\nif not os.path.exists('/tmp/crashed'):\n"
    start += "    os.truncate('/data/value', 3); open('/tmp/crashed', 'w'); raise KeyError('key')\n"
    directory = make_project(start + BANK, STYLE="correct")
    compose = json.loads((directory / "compose.yml").read_text("utf-8"))
    for service in compose["services"].values():
        service["restart"] = "on-failure"
    (directory / "compose.yml").write_text(json.dumps(compose), "utf-8")
    result = run_slow_test(directory, 3)
    assert result["reason"] == "restart"
    assert "started again by the `restart` policy" in result["sentence"]
    assert "(KeyError: 'key')" in result["sentence"]
    assert "(KeyError: 'key')" in votesync(directory, "verify", code=3).stdout


def test_a_bank_that_reads_before_its_lock_loses_an_update(make_project):
    verdict = run_slow_test(make_project(BANK, STYLE="reads early"), 1)
    assert verdict["reason"] == "lost-update"
    assert "an update is lost" in verdict["sentence"]
    assert any("HELD by the test" in line for line in verdict["violation"])


def test_a_health_check_that_reads_the_file_does_not_hide_an_early_read(make_project):
    directory = make_project(BANK, STYLE="reads early")
    compose = json.loads((directory / "compose.yml").read_text("utf-8"))
    for service in compose["services"].values():
        service["healthcheck"] = {"test": ["CMD", "cat", "/data/value"], "interval": "200ms"}
    (directory / "compose.yml").write_text(json.dumps(compose), "utf-8")
    assert run_slow_test(directory, 1)["reason"] == "lost-update"


def test_a_node_that_fails_because_it_is_traced_is_not_blamed(make_project):
    program = f"{BANK}import ctypes; exit(ctypes.CDLL(None).ptrace(0, 0, 0, 0))"  # PTRACE_TRACEME
    result = run_slow_test(make_project(program, STYLE="correct"), 3)
    assert result["reason"] == "side-effect"
    assert "tried to use ptrace" in result["sentence"]


@pytest.mark.parametrize(
    ("program", "code", "reasons"),
    [
        pytest.param(f"import os; assert os.path.getsize('/data/value'){BANK}", 0, {"passed"}, id="it needs a balance"),
        pytest.param("raise KeyError", 1, {"crash", "failed-start"}, id="it always crashes"),
    ],
)
def test_a_crash_after_fresh_is_a_doubt_until_a_test_with_the_old_content_decides(make_project, program, code, reasons):
    directory = make_project(program, STYLE="correct")
    done = votesync(directory, "chaos", "--kinds", "slow", "--fresh", "--json", code=3, quotes_errors=True)
    result = json.loads(done.stdout.splitlines()[-1])
    assert result["reason"] == "side-effect"
    assert "--fresh" not in result["next_step"]
    votesync(directory, "down", code=None)
    (directory / "data/value").write_text("100", "utf-8")
    done = votesync(directory, "chaos", "--kinds", "slow", "--for", "600s", "--json", code=code, quotes_errors=True)
    assert json.loads(done.stdout.splitlines()[-1])["reason"] in reasons


@pytest.mark.parametrize("content", ["100", ""], ids=["emptied now", "emptied before"])
def test_one_node_that_has_read_the_empty_file_excuses_the_crash_of_its_peer(make_project, content):
    """The peer never reads the file. It crashes because the reader has crashed."""
    program = """
import fcntl, os, time
lock = open("/data/lock", "a")
try:
    os.mkdir("/data/first")
except FileExistsError:
    while not os.path.exists("/data/locked"): time.sleep(0.01)
    fcntl.flock(lock, fcntl.LOCK_EX)
    raise ConnectionError("the peer is gone")
fcntl.flock(lock, fcntl.LOCK_EX)
os.mkdir("/data/locked")
int(open("/data/value").read())
"""
    directory = make_project(program, STYLE="")
    (directory / "data/value").write_text(content, "utf-8")
    done = votesync(directory, "chaos", "--kinds", "slow", "--fresh", "--json", code=3, quotes_errors=True)
    result = json.loads(done.stdout.splitlines()[-1])
    assert result["reason"] == "side-effect"
    assert "--fresh" not in result["next_step"].splitlines()[-1]


def test_a_crash_is_also_excused_if_the_nodes_have_written_since_they_read_the_empty_file(make_project):
    program = """
header = open("/data/value").read()
with open("/data/value", "a") as file: file.write("line")
int(header)
"""
    done = votesync(make_project(program), "chaos", "--kinds", "slow", "--fresh", "--json", code=3, quotes_errors=True)
    result = json.loads(done.stdout.splitlines()[-1])
    assert result["reason"] == "side-effect"
    assert "--fresh" not in result["next_step"].splitlines()[-1]


@pytest.mark.parametrize("policy", ["no", "on-failure"])
def test_the_next_step_after_a_late_crash_on_the_emptied_file_puts_it_back(make_project, policy):
    """A node that its policy starts again exits with 0, so only its count of restarts shows the crash."""

    def let_nodes_begin():
        until(lambda: list(directory.glob(".votesync/runs/*/run.json")), "the start is over")
        (directory / "data/go").touch()

    program = """
import os, time
if not os.path.exists("/tmp/started"):
    os.mkdir("/tmp/started")
    while not os.path.exists("/data/go"): time.sleep(0.01)
    int(open("/data/value").read())
"""
    directory = make_project(program, settings={"restart": policy}, STYLE="")
    with ThreadPoolExecutor(1) as pool:
        beginning = pool.submit(let_nodes_begin)
        done = votesync(directory, "chaos", "--kinds", "slow", "--fresh", "--for", "600s", "--json", code=3, quotes_errors=True)
    beginning.result()
    step = json.loads(done.stdout.splitlines()[-1])["next_step"].splitlines()
    assert step[0] == "To put the old value back, run:"
    assert step[1].endswith("data/value.wal")
    assert step[-1].startswith("  votesync chaos --kinds slow")
    assert "--fresh" not in step[-1]


def test_fresh_creates_no_declared_file_that_was_missing(make_project):
    directory = make_project(
        BANK.replace("early or balance.read_text()", "balance.read_text() if balance.exists() else 0"), STYLE=""
    )
    (directory / "data/value").unlink()
    votesync(directory, "chaos", "--kinds", "slow", "--fresh", "--for", "600s")
    assert (directory / "data/value").read_text("utf-8") == "100"


def test_two_traced_writers_fail_and_no_line_calls_that_unchecked(make_project):
    program = (ROOT / "tests/support/rewriting_node.py").read_text("utf-8")
    directory = make_project(program, STYLE="no lock", FILE="value", PORTS="")
    for command in ["chaos", "--kinds", "slow", "--for", "600s"], ["verify"]:
        done = votesync(directory, *command, code=1)
        assert re.search(r"(?m)^FAIL: .*(came to write too|an update is lost)", done.stdout)
        assert "was not checked" not in done.stdout + done.stderr


def test_nodes_that_stop_writing_and_stay_up_pass_only_with_the_number_that_the_result_prints(make_project):
    """From outside, servers that have finished look like nodes that hang."""
    directory = make_project(f"{BANK}time.sleep(9999)", STYLE="correct")
    result = run_slow_test(directory, 3)
    assert result["reason"] == "done-or-hangs"
    assert result["next_step"] == "If that is all, run:\n  votesync verify --messages 10"
    votesync(directory, "verify", code=3)
    assert "PASS: " in votesync(directory, "verify", "--messages", "10").stdout
    assert "PASS: " in votesync(directory, "verify").stdout
    assert "PASS: " in votesync(directory, "report").stdout
    assert json.loads(votesync(directory, "runs", "--json").stdout)["verdict"] == "PASS"
    said = votesync(directory, "verify", "--messages", "5", code=3).stdout
    assert said.endswith("If 10 is the right number, run:\n  votesync verify --messages 10\n")
    assert "12 were expected" in votesync(directory, "verify", "--messages", "12", code=1).stdout
    assert "12 were expected" in votesync(directory, "verify", "--run", "latest", code=1).stdout


def test_a_node_that_dies_after_its_writes_fails_verify(make_project):
    directory = make_project(WAITING_NODE)
    votesync(directory, "up", "--no-wait")
    (directory / "data/next").write_text("open('value', 'a').write('1'); {}['missing']", "utf-8")
    (directory / "data/next").rename(directory / "data/do")
    until(lambda: docker("ps", "--quiet", "--filter", "status=exited", "--filter", f"name={directory.name}[-_]a"), "a has died")
    result = json.loads(votesync(directory, "verify", "--json", code=1).stdout.splitlines()[-1])
    assert (result["reason"], result["sentence"]) == ("crash", "FAIL: a crashed.")


@pytest.mark.parametrize("is_fresh", [False, True], ids=["without a file", "with the empty file of --fresh"])
def test_a_crash_before_the_first_write_is_a_result(make_project, is_fresh):
    program = "import os, time\nwhile not os.path.exists('/data/go'): time.sleep(0.01)\nraise SystemExit(3)"
    directory = make_project(program)
    (directory / "data/value").unlink()
    command = [sys.executable, "-m", "votesync_cli", "chaos", "--kinds", "slow", "--json", *["--fresh"] * is_fresh]
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as chaos:
        until(lambda: list(directory.glob(".votesync/runs/*/run.json")), "the nodes have started")
        (directory / "data/go").touch()
        result = json.loads(chaos.communicate(timeout=LIMIT)[0].splitlines()[-1])
    assert (chaos.returncode, result["verdict"]) == (1, "FAIL")
    votesync(directory, "verify", *(() if is_fresh else ("--run", "latest")), code=1)


def test_the_lines_from_before_the_test_do_not_count(make_project):
    program = BANK.partition("for turn")[0] + (
        "for turn in range(2):\n"
        "    with open('/data/lock', 'a') as lock:\n"
        "        fcntl.flock(lock, fcntl.LOCK_EX)\n"
        "        with balance.open('a') as file: file.write('visit\\n')\n"
    )
    directory = make_project(program, STYLE="appends")
    (directory / "data/value").write_text("header\n", "utf-8")
    done = votesync(directory, "chaos", "--kinds", "slow", "--for", "600s", "--messages", "5", code=1)
    assert "the nodes wrote 4 new lines, and 5 were expected" in done.stdout
    votesync(directory, "verify", "--messages", "4")
