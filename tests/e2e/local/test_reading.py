"""Reading a real cluster, with the library and with `votesync file`: on any node, with faults, and after it was replaced."""

import contextlib
import itertools
import json
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import votesync
from tests.e2e.local.cluster import use_own_ports
from tests.support.waiting import LIMIT, LOOPS, run, until
from votesync.entries import EntryParser
from votesync_cli.cluster.project.lasting_ports import list_lasting_ports

FAULTS = [
    ("kill {node}", "start {node}"),
    ("pause {node}", "unpause {node}"),
    ("fault partition {node}/{others}", "fault heal"),
]


def start(cluster, *words):
    cluster.cli("generate", "--nodes", str(cluster.nodes), "--clients", "0", *words)
    use_own_ports(cluster.directory / "compose.yml")
    cluster.cli("up", "--engine", "local")
    return cluster


@pytest.fixture(scope="module")
def cluster(share_cluster):
    """Three nodes with TLS and copies of the file; each test leaves all of them running."""
    return start(share_cluster("reading", 3), "--copies", "--tls")


@pytest.fixture
def access(cluster, tmp_path):
    """Write an access file, with some fields changed or, for `...`, left out."""
    facts = json.loads(cluster.cli("access").stdout)
    numbers = itertools.count()

    def write(*, node=None, encoding="utf-8", **changes):
        if node is not None:
            changes["nodes"] = {str(node): facts["nodes"][str(node)]}
        path = tmp_path / f"{next(numbers)}.votesync"
        path.write_text(json.dumps({name: value for name, value in (facts | changes).items() if value is not ...}), encoding)
        return str(path)

    return write


def texts(entries):
    return [entry.text for entry in entries]


def test_invariant_113_every_node_shows_what_was_just_acknowledged(access):
    with votesync.open(access(), timeout=LIMIT) as log:
        before = log.append("before")
        for node in range(3):
            entry = log.append(f"for node {node}")
            (read,) = votesync.open(access(node=node), timeout=LIMIT).read(after=before)
            assert read[:5] == entry[:5]
            before = entry


@pytest.mark.parametrize("loop", LOOPS)
def test_asyncio_reads_and_follows(access, loop):
    async def main():
        async with votesync.open_async(access(), timeout=LIMIT) as log:
            first = await log.append("first")
            batch = [f"é {number}" for number in range(1000)]
            last = (await log.append_all(batch))[-1]
            assert [entry.text async for entry in log.read(after=first.offset)] == batch
            async with contextlib.aclosing(log.read(after=last, follow=True)) as following:
                for text in ("one", "two"):
                    await log.append(text)
                    assert (await anext(following)).text == text

    run(main(), loop)


def test_readers_go_on_when_their_node_dies_and_fail_when_all_are_stopped(cluster, access):
    with votesync.open(cluster.directory, timeout=LIMIT) as log:
        first = log.append("first")
        remote = votesync.open(access(), timeout=LIMIT)
        readers = [source.read(after=first, follow=True) for source in (log, remote) for _ in range(4)]
        log.append("before")
        assert {next(reader).text for reader in readers} == {"before"}
        cluster.kill(0)
        log.append("after")
        assert {next(reader).text for reader in readers} == {"after"}
        assert texts(log.read(after=first)) == ["before", "after"]
        cluster.cli("stop", "1", "2")
        with pytest.raises(TimeoutError, match="No node served the read"):
            list(votesync.open(access(), timeout=0.2).read())
    cluster.cli("start", "all")


def test_invariant_114_an_access_file_without_the_read_token_only_writes_and_one_without_the_token_only_reads(cluster, access):
    of_an_earlier_version = access(read_token=...)
    with votesync.open(of_an_earlier_version, timeout=LIMIT) as writer:
        writer.append("secret")
        with pytest.raises(PermissionError, match="read token"):
            list(writer.read())
    assert "read token" in cluster.cli("file", "--access", of_an_earlier_version, code=1).stderr
    with votesync.open(access(token=None), timeout=LIMIT) as reader:
        assert texts(reader.read())[-1] == "secret"
        with pytest.raises(votesync.NotWritten, match="token"):
            reader.append("x")


def test_file_prints_the_same_from_the_nodes_as_from_the_disk(cluster, access):
    cluster.cli("send", "a", "b", "é")
    remote = ("--access", access(encoding="utf-16"))  # as PowerShell redirects it
    for words in ((), ("--json",), ("--messages", "--json")):
        assert cluster.cli("file", *remote, *words).stdout == cluster.cli("file", *words).stdout != ""
    offset, cursor = map(cluster.rows("file", "--messages")[-3].get, ("offset", "cursor"))
    assert "neither a cursor nor an offset" in cluster.cli("file", "--after", "-1", code=2).stderr
    for where in ((), remote):
        assert cluster.cli("file", *where, "--after", str(offset)).stdout == "b\né\n"
        assert cluster.cli("file", *where, "--after", cursor).stdout == "b\né\n"
        for wrong in (offset + 1, 10**30, f"{offset}-{'0' * 16}"):
            assert "replaced" in cluster.cli("file", *where, "--after", str(wrong), code=1).stderr
    assert "votesync access > FILE" in cluster.cli("file", "--access", "compose.yml", code=2).stderr


@pytest.mark.parametrize("is_remote", [False, True], ids=["local", "remote"])
def test_file_ends_on_a_quiet_log_when_its_pipe_is_closed(cluster, access, is_remote):
    cluster.cli("send", "READY")
    last = cluster.rows("file", "--messages")[-1]["offset"]
    cluster.cli("send", "READY")
    words = ("--access", access()) if is_remote else ()
    with cluster.begin("file", "--follow", "--after", str(last), *words, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == "READY\n"
        process.stdout.close()
        assert process.wait(LIMIT) == 0
        assert process.stderr.read() == ""


def test_a_private_log_has_ports_that_follow_from_its_name(make_cluster):
    cluster = make_cluster("lasting", 1)
    cluster.up("--clients", "0", "--tls")
    assert int(cluster.rows("access")[0]["nodes"]["0"].partition(":")[2]) in list_lasting_ports(cluster.project.name, 0)


@pytest.mark.parametrize("how", ["restore", "fresh"])
def test_readers_are_told_when_the_log_was_replaced(make_cluster, tmp_path, how):
    cluster = start(make_cluster("replaced", 1))
    cluster.cli("send", "kept")
    cluster.cli("pause", "all")
    shutil.copytree(cluster.directory, tmp_path / "backup", ignore=shutil.ignore_patterns("*.sock", "local"))
    cluster.cli("unpause", "all")
    cluster.cli("send", "old")
    log = votesync.open(cluster.directory, timeout=LIMIT)
    following = log.read(follow=True)
    kept, old = next(following), next(following)
    with cluster.begin("file", "--follow", "--messages", stdout=subprocess.PIPE) as process:
        assert [process.stdout.readline() for _ in range(2)] == ["kept\n", "old\n"]
        cluster.cli("down", "--no-keep")
        if how == "restore":
            shutil.rmtree(cluster.directory)
            shutil.copytree(tmp_path / "backup", cluster.directory)
        cluster.cli("up", "--engine", "local", *(["--fresh"] if how == "fresh" else []))
        cluster.cli("send", "new", "newer")  # the first has the offset and the length of "old"
        assert process.wait(LIMIT) == 1
        assert process.stdout.read() == ""
        assert "was replaced" in process.stderr.read()
    for reader in (following, log.read(after=old)):
        with pytest.raises(votesync.LogReplaced):
            next(reader)
    if how == "restore":
        assert texts(log.read(after=kept)) == ["new", "newer"]


@pytest.mark.parametrize("words", [(), ("--copies",)], ids=["shared", "copies"])
def test_invariant_113_the_file_is_read_without_nodes_only_if_it_is_known_to_be_whole(make_cluster, words):
    cluster = start(make_cluster("whole", 3), *words)
    cluster.cli("send", "--node", "0", "--no-failover", "paid")
    cluster.kill(1, 2)
    assert cluster.cli("file", "--messages").stdout == "paid\n"  # a node that still runs has seen no power cut
    cluster.kill(0)
    assert "votesync up" in cluster.cli("file", code=1).stderr
    cluster.cli("start", "0")
    cluster.cli("stop", "0")
    cluster.cli("file", code=1)  # without a majority, nothing was repaired
    cluster.cli("up")
    cluster.cli("send", "--node", "0", "--no-failover", "shipped")
    cluster.kill(2)
    cluster.cli("stop", "all")
    assert cluster.cli("file", "--messages").stdout == "paid\nshipped\n"


@pytest.mark.parametrize("words", [(), ("--copies",)], ids=["shared", "copies"])
def test_a_file_that_was_edited_after_a_clean_stop_is_not_read_but_a_copied_one_is(make_cluster, words):
    cluster = start(make_cluster("edited", 1), *words)
    cluster.cli("send", "paid 12.50")
    cluster.cli("stop", "all")
    file = cluster.project.output
    file.write_bytes(file.read_bytes())
    assert cluster.cli("file", "--messages").stdout == "paid 12.50\n"
    file.write_bytes(file.read_bytes().replace(b"12.50", b"92.50"))
    assert "votesync up" in cluster.cli("file", "--messages", code=1).stderr
    with pytest.raises(TimeoutError, match="votesync up"):
        list(votesync.open(cluster.directory, timeout=0.2).read())
    file.rename(cluster.directory / "edited.txt")
    cluster.cli("up")
    until(lambda: b"12.50" in file.read_bytes(), "the file is written again")


def test_a_file_that_was_edited_before_the_stop_is_not_read(make_cluster):
    cluster = start(make_cluster("edited", 1))
    cluster.cli("send", "paid 12.50")
    with cluster.project.output.open("r+b") as file:
        file.seek(file.read().index(b"12.50"))
        file.write(b"9")
    cluster.cli("stop", "all")
    assert "votesync up" in cluster.cli("file", "--messages", code=1).stderr
    for where in cluster.directory, cluster.project.file:  # the state file finds the first, and `access` the second
        with pytest.raises(TimeoutError, match="votesync up"):
            list(votesync.open(where, timeout=0.2).read())


def test_a_saved_page_has_only_the_messages_of_its_rounds(make_cluster):
    cluster = start(make_cluster("saved", 1))
    cluster.cli("send", "not for the page")
    cluster.cli("send", "for everybody")
    cluster.cli("timeline", "--last", "1", "--html", "page.html")
    page = (cluster.directory / "page.html").read_text("utf-8")
    assert "for everybody" in page
    assert "not for the page" not in page


def test_what_is_saved_of_a_private_log_is_listed_once_in_both_ignore_files(make_cluster):
    cluster = make_cluster("named", 1)
    cluster.cli("up", "--engine", "local", "--nodes", "1", "--clients", "0")
    cluster.cli("send", "private")
    commands = ["timeline --html run.html", "timeline --svg run.svg", "report --markdown run.md", "backup monday.tar.gz"]
    for command in *commands, commands[0], "timeline --html .votesync/run.html":
        cluster.cli(*command.split())
    for name in ".gitignore", ".dockerignore":
        lines = (cluster.directory / name).read_text("utf-8").splitlines()
        assert lines[-4:] == ["run.html", "run.svg", "run.md", "monday.tar.gz"]


def test_saving_hides_no_file_that_a_build_needs_and_uses_the_ignore_file_that_buildkit_prefers(make_cluster):
    cluster = make_cluster("needed", 1)
    cluster.cli("up", "--engine", "local", "--nodes", "1", "--clients", "0")
    cluster.cli("send", "private")
    for name, text in {"Dockerfile": "FROM x\nCOPY site.html /\n", "Dockerfile.dockerignore": "", "app.py": "pass"}.items():
        (cluster.directory / name).write_text(text, "utf-8")
    cluster.cli("timeline", "--html", "site.html", "--svg", "run.svg")
    cluster.cli("backup", "app.py", code=2)
    assert (cluster.directory / "Dockerfile.dockerignore").read_text("utf-8") == "run.svg\n"
    assert (cluster.directory / ".dockerignore").read_text("utf-8").splitlines()[-2:] == ["**/?*.votesync", "run.svg"]
    assert (cluster.directory / ".gitignore").read_text("utf-8").splitlines()[-2:] == ["site.html", "run.svg"]


def test_a_file_that_was_cut_after_a_clean_stop_is_not_read(make_cluster):
    cluster = start(make_cluster("cut", 1))
    cluster.cli("send", "paid")
    cluster.cli("stop", "all")
    (cluster.directory / "shared_data" / "output.txt").write_bytes(b"")
    assert "votesync up" in cluster.cli("file", code=1).stderr


@pytest.mark.parametrize(
    ("checkpoint_bytes", "words"),
    [
        pytest.param(2**26, (), id="in the journal"),
        pytest.param(2**20, (), id="before a checkpoint"),
        pytest.param(2**20, ("--copies", "--keep", "recent"), id="in a compacted copy"),
    ],
)
def test_invariant_113_an_old_byte_that_was_changed_is_repaired_and_not_sent(make_cluster, checkpoint_bytes, words):
    cluster = make_cluster("changed", 3)
    services = {f"cluster_sync_{number}": {"environment": {"CHECKPOINT_BYTES": str(checkpoint_bytes)}} for number in (1, 2, 3)}
    (cluster.directory / "compose.override.yml").write_text(json.dumps({"services": services}), "utf-8")
    start(cluster, *words)
    sent = ["paid 100", *(f"{number} {'x' * 10_000}" for number in range(2000))]  # more than the nodes keep in memory
    with votesync.open(cluster.directory, timeout=LIMIT) as log:
        for first in range(0, len(sent), 20):
            log.append_all(sent[first : first + 20])
        assert texts(log.read()) == sent
        changed = max(cluster.directory.glob("shared_data/**/output.txt"))
        with changed.open("r+b") as file:
            file.seek(file.read(1000).index(b"paid 100"))
            file.write(b"paid 900")

        def is_repaired():
            assert texts(log.read()) == sent
            return b"paid 100" in changed.read_bytes()

        until(is_repaired, "the byte is repaired")
    assert b"paid 900" in next(changed.parent.glob("output-kept-*")).read_bytes()


@pytest.mark.long
def test_after_a_recovery_only_the_reader_that_saw_a_lost_message_is_stopped(make_cluster):
    cluster = make_cluster("recovered", 3)
    cluster.up("--clients", "0", "--copies")
    with votesync.open(cluster.directory, timeout=LIMIT) as log:
        log.append("survives")
        until(lambda: cluster.has_caught_up(0) and cluster.status(0)["written"], "node 0 has the message")
        cluster.kill(0)
        log.append("lost")
    ahead = log.read(follow=True)
    survivor, lost = itertools.islice(ahead, 2)
    assert lost.text == "lost"
    behind = log.read(follow=True, after=survivor)
    cluster.kill(1, 2)
    for node in (1, 2):
        shutil.rmtree(cluster.directory / ".votesync" / "data" / f"cluster_sync_{node + 1}")
        shutil.rmtree(cluster.directory / "shared_data" / f"node_{node}")
    cluster.cli("recover", "--yes")
    cluster.up()
    cluster.cli("send", "next")
    assert next(behind).text == "next"
    with pytest.raises(votesync.LogReplaced):
        next(ahead)


class History:
    """What writers and readers have learned, in real time."""

    def __init__(self):
        self.is_over = threading.Event()
        self.acknowledged = []
        self.reads = []  # the entries of each

    def write(self, where):
        with votesync.open(where, timeout=LIMIT) as log:
            while not self.is_over.wait(0.01):
                self.acknowledged.append(log.append(f"{log.session} {len(self.acknowledged)}").text)

    def read(self, where):
        """Each read must show every append and every read that had returned before it began."""
        log = votesync.open(where, timeout=1)
        while not self.is_over.wait(0.02):
            acknowledged = set(self.acknowledged)
            longest = max(map(len, self.reads), default=0)
            with contextlib.suppress(TimeoutError):  # its node is down or cut off
                entries = texts(log.read())
                assert acknowledged <= set(entries)
                assert len(entries) >= longest
                self.reads.append(entries)

    def wait_for_progress(self, workers):
        writes, reads = len(self.acknowledged) + 30, len(self.reads) + 20
        until(
            lambda: (len(self.acknowledged) > writes and len(self.reads) > reads) or any(work.done() for work in workers),
            "appends and reads go on",
        )


def follow_until(where, last_text):
    entries = votesync.open(where).read(follow=True)
    return list(itertools.takewhile(lambda entry: entry.text != last_text, entries))


@pytest.mark.long
@pytest.mark.parametrize("words", [(), ("--copies",)], ids=["shared", "copies"])
def test_invariant_113_reads_are_linearizable_while_nodes_fail(make_cluster, words):
    """Readers have addresses only, so they cannot fall back on the file. Three of them are bound to one node each."""
    cluster = start(make_cluster("faults", 3), "--insecure", *words)
    addresses = list(json.loads(cluster.cli("access").stdout)["nodes"].values())
    everywhere = ",".join(addresses)
    history = History()
    with ThreadPoolExecutor(8) as pool:
        follower = pool.submit(follow_until, everywhere, "the end")
        workers = [pool.submit(history.write, everywhere) for _ in range(2)]
        workers += [pool.submit(history.read, where) for where in (*addresses, everywhere)]
        try:
            for distance, commands in itertools.product((0, 1), FAULTS):  # the leader, then a follower
                node = (cluster.leader() + distance) % 3
                others = ",".join(str(other) for other in range(3) if other != node)
                for command in commands:
                    cluster.cli(*command.format(node=node, others=others).split())
                    history.wait_for_progress(workers)
        finally:
            history.is_over.set()
            cluster.cli("up")
            cluster.cli("send", "the end")
        for work in workers:
            work.result()
        followed = follower.result()
    in_file = list(EntryParser().feed(cluster.cli("file").stdout.encode()))
    assert followed == in_file[: len(followed)]
    assert in_file[len(followed)].text == "the end"
    final = texts(in_file)
    assert all(entries == final[: len(entries)] for entries in history.reads)
