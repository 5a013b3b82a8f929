"""The library changes nothing that its program has installed, and is heard by its user."""

import pickle
import subprocess
import sys

import pytest

import votesync
from node_runtime.client.places import locate
from tests.support.ports import free_port
from tests.support.waiting import LIMIT
from votesync_cli import Cluster

LOG_RECORDS = """
import logging, votesync
logging.getLogger().addHandler(votesync.LogHandler())
for number in range(200):
    logging.warning(number)
"""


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


def in_fork(body, before=""):
    return f"import os\n{before}\nif not os.fork():\n    exec({body!r})\n    os._exit(0)\nos.wait()"


def test_a_process_that_was_not_forked_keeps_its_os_exit(run):
    program = f"import multiprocessing, os, posix, socketserver\n{LOG_RECORDS}\nprint(os._exit is posix._exit)"
    assert run(program)[1:] == ("True\n", "")


@pytest.mark.parametrize("is_forked", [False, True])
def test_a_mock_of_os_exit_is_called_and_can_be_removed(run, is_forked):
    program = """
import logging, logging.config, os, votesync
from unittest import mock
logging.getLogger().addHandler(votesync.LogHandler())
with mock.patch("os._exit") as fake:
    logging.error("giving up")
    os._exit(3)
print(fake.call_args_list, flush=True)
logging.error("still here")
"""
    assert run(in_fork(program) if is_forked else program) == (["giving up", "still here"], "[call(3)]\n", "")


@pytest.mark.parametrize("before", ["", "import votesync; votesync.LogHandler"], ids=["in the child", "in the parent"])
def test_invariant_118_any_fork_writes_its_records_wherever_the_library_was_imported(run, before):
    assert run(in_fork(LOG_RECORDS, before)) == ([str(number) for number in range(200)], "", "")


@pytest.mark.parametrize(
    ("before", "is_replaced"),
    [
        ("kept = votesync.open()", True),
        ("kept = votesync.open_async()", True),
        ("kept = votesync.LogHandler()", True),
        ("kept = votesync.LogHandler(); kept.close()", True),
        ("votesync.open()", False),
    ],
)
def test_a_fork_is_covered_from_its_start_while_a_log_or_handler_exists(run, before, is_replaced):
    check = "print(os._exit is not posix._exit, flush=True)"
    assert run(in_fork(check, f"import posix, votesync\n{before}") + f"\n{check}")[1] == f"{is_replaced}\nFalse\n"


def test_a_fork_is_recognized_without_proc(run):
    check = "from votesync.exit_hooks import _has_forking_caller; print(_has_forking_caller(), flush=True)"
    assert run(in_fork(check))[1] == "True\n"
    assert run(check)[1] == "False\n"


def test_a_job_of_rq_in_a_new_interpreter_writes_its_records(run, monkeypatch):
    monkeypatch.setenv("RQ_WORKER_ID", "1")
    assert len(run(f"{LOG_RECORDS}\nimport os; os._exit(0)")[0]) == 200


def test_a_wrapper_that_the_program_installs_after_the_import_is_called(run):
    before = """
import votesync; votesync.LogHandler
original = os._exit
os._exit = lambda status: (print("the program's wrapper", flush=True), original(status))
"""
    written, output, _ = run(in_fork(LOG_RECORDS, before))
    assert (len(written), output) == (200, "the program's wrapper\n")


def test_a_log_and_a_handler_of_one_name_keep_separate_histories_in_a_fork(run, cluster):
    before = """
import logging, votesync
log = votesync.open(session="web")
logging.getLogger().addHandler(votesync.LogHandler(session="web"))
"""
    written, _, _ = run(
        in_fork("log.append('a'); logging.error('b'); logging.root.handlers[0].flush(); log.append('c')", before)
    )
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


def test_a_loss_is_reported_although_stderr_leads_to_the_handler(run):
    program = f"""
import logging, sys, types, votesync
logging.getLogger().addHandler(votesync.LogHandler("127.0.0.1:{free_port()}"))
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
