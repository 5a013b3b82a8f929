"""The library keeps its histories where `verify` looks, and is heard by its user."""

import json
import os
import pickle
import subprocess
import sys

import pytest

import votesync
from node_runtime.client import writer
from node_runtime.client.places import locate
from tests.support.cli import votesync as run_command
from tests.support.ports import free_port
from tests.support.waiting import LIMIT
from votesync_cli import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(1, directory=tmp_path_factory.mktemp("log") / "host") as cluster:
        yield cluster


@pytest.fixture
def run(cluster):
    """Runs a program; returns the texts that it has added to the file, its output, and its stderr."""

    def run(program, *arguments):
        log = votesync.open(cluster.directory)
        before = len([*log.read()])
        command = [sys.executable, "-c", program, *arguments]
        done = subprocess.run(command, cwd=cluster.directory, timeout=LIMIT, capture_output=True, text=True, check=True)
        return [entry.text for entry in log.read()][before:], done.stdout, done.stderr

    return run


def test_a_log_and_a_handler_of_one_name_keep_separate_histories_in_a_fork(run, cluster):
    program = """
import logging, os, votesync
log = votesync.open(session="web")
logging.getLogger().addHandler(votesync.LogHandler(session="web"))
if os.fork():
    os.wait()
else:
    log.append("a")
    logging.error("b")
    logging.root.handlers[0].flush()
    log.append("c")
"""
    written, _, _ = run(program)
    assert written == [*"abc"]
    histories = [path.read_text() for path in cluster.history.glob("web.*.jsonl")]
    assert [history.count('"begin"') for history in histories] == [1, 1]
    assert not [*cluster.history.glob("web.*.lock")]


def test_one_node_with_copies_has_its_histories_where_verify_looks(tmp_path):
    with (
        Cluster(1, engine="local", copies=True, directory=tmp_path / "one") as cluster,
        votesync.open(cluster.directory) as log,
    ):
        entry = log.append("a")
        assert [*cluster.directory.rglob(f"{entry.session}.jsonl")] == [cluster.history / f"{entry.session}.jsonl"]


def test_a_program_that_knows_only_addresses_keeps_its_histories_where_it_says(run, cluster):
    program = """
import asyncio, logging, os, pickle, sys, votesync
os.environ["VOTESYNC"] = sys.argv[1]
pickled = pickle.dumps(votesync.open(session="pickled", history="shared_data/history"))
logging.getLogger().addHandler(votesync.LogHandler(session="handler", history="shared_data/history"))
log = votesync.open_async(session="async", history="shared_data/history")
os.chdir("/")
pickle.loads(pickled).append("a")
asyncio.run(log.append("b"))
logging.error("c")
"""
    ((_, address),) = locate(cluster.directory).access.nodes
    assert run(program, str(address)) == ([*"abc"], "", "")
    for session, text in ("pickled", "a"), ("async", "b"), ("handler", "c"):
        assert f'"text":"{text}"' in (cluster.history / f"{session}.jsonl").read_text()


def test_the_file_of_access_here_leads_to_the_histories(tmp_path):
    with Cluster(1, engine="local", directory=tmp_path / "one") as cluster:
        access = tmp_path / "team.votesync"
        access.write_text(run_command(cluster.directory, "access", "--here").stdout)
        with votesync.open(access) as log:
            log.append("from a program")
        run_command(tmp_path, "send", "--access", str(access), "from a shell")
        assert run_command(cluster.directory, "verify", "--strict", "--messages", "2").returncode == 0


def test_a_copy_of_that_file_creates_no_directory_where_the_project_is_not(cluster, tmp_path):
    fields = json.loads(run_command(cluster.directory, "access", "--here").stdout)
    access = tmp_path / "team.votesync"
    access.write_text(json.dumps(fields | {"history": str(tmp_path / "elsewhere" / "history")}))
    with votesync.open(access, session="far") as log:
        log.append("from another machine")
    assert [*tmp_path.iterdir()] == [access]


def test_a_lock_file_that_a_worker_has_left_is_deleted_with_its_history(tmp_path, monkeypatch):
    monkeypatch.setattr(writer, "MAX_HISTORY_BYTES", 1)
    for number in (1, 2):
        (tmp_path / f"web.{number}.lock").touch()
        (tmp_path / f"web.{number}.jsonl").write_text("{}\n")
        os.utime(tmp_path / f"web.{number}.jsonl", (number, number))
    writer.prune_histories(tmp_path, "web.*.jsonl")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["web.2.jsonl", "web.2.lock"]


def test_a_loss_is_reported_although_stderr_leads_to_the_handler(run):
    program = f"""
import logging, sys, types, votesync
logging.getLogger().addHandler(votesync.LogHandler("127.0.0.1:{free_port()}", timeout=0))
sys.stderr = types.SimpleNamespace(write=logging.error, flush=int)
logging.error("lost")
"""
    assert run(program)[2] == "votesync: 1 log record may be lost: no node answers.\n"


@pytest.mark.parametrize(
    ("configure", "is_on_stderr"),
    [
        ("logging.root.addHandler(votesync.LogHandler())", True),
        ("logging.root.addHandler(votesync.LogHandler(level=logging.ERROR))", True),
        ("logging.config.dictConfig({'version': 1, 'handlers': HANDLERS, 'root': {'handlers': ['log']}})", True),
        ("logging.basicConfig(handlers=[votesync.LogHandler(), logging.StreamHandler(sys.stdout)])", False),
        ("votesync.open(); logging.config.dictConfig({'version': 1})", True),
    ],
)
def test_a_warning_reaches_the_user_once_whatever_the_handlers_are(run, cluster, configure, is_on_stderr):
    (cluster.history / "blocked.jsonl").mkdir(parents=True, exist_ok=True)
    program = f"""
import logging.config, sys, votesync
HANDLERS = {{"log": {{"class": "votesync.LogHandler"}}}}
{configure}
votesync.open(session="blocked").append("a")
"""
    written, *streams = run(program)
    (cluster.history / "blocked.jsonl").rmdir()
    assert written == ["a"]
    assert [text.count("cannot keep a history") for text in streams] == [not is_on_stderr, is_on_stderr]


def test_all_exported_errors_have_one_base_class_and_can_be_pickled():
    values = (getattr(votesync, name) for name in votesync.__all__)
    errors = [value for value in values if isinstance(value, type) and issubclass(value, Exception)]
    assert votesync.AccessError in errors
    arguments = {votesync.Unknown: ("why", "session", 1), votesync.ClientProtocolError: ("code", "why")}
    for error in errors:
        copy = pickle.loads(pickle.dumps(error(*arguments.get(error, ("why",)))))  # noqa: S301 - made in this line
        assert isinstance(copy, votesync.ClientError)
        assert (type(copy), str(copy)) == (error, "why")
