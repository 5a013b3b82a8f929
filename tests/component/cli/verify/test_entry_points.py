"""Every way to check a run names the same broken rules for the same file, and both ways to `tail` print the same."""

import contextlib
import gzip
import json
import tarfile
from dataclasses import replace

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.cli import ROOT, votesync
from tests.support.verify_builders import file_of, good_rounds
from votesync_cli import Cluster
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.commands.tail import tail
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.runs import store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.lab.cluster import _TerminalBuffer
from votesync_cli.operations.verification import check_run

DAMAGES = {
    "none": lambda data: data,
    "longer line": lambda data: data.replace(b"message: ", b"message: 1", 1),
    "changed line": lambda data: data.replace(b"Mensagem", b"mensagem", 1),
    "lost end": lambda data: data.partition(SEPARATOR)[0] + SEPARATOR,
    "doubled": lambda data: data * 2,
    "emptied": lambda _: b"",
}
COPIES = {
    "CRLF": lambda data: data.replace(b"\n", b"\r\n"),
    "UTF-16": lambda data: data.decode().encode("utf-16"),
    "gzip": gzip.compress,
}


def unpack_project(directory, name):
    """Return the directory of a project after `down`."""
    with tarfile.open(ROOT / f"tests/released/f8e57ff/{name}.tar.gz") as archive:
        archive.extractall(directory, filter="data")
    return next(directory.iterdir())


def read_totals(directory, *words):
    return json.loads(votesync(directory, *words, "--json", "--engine", "local", code=None).stdout.splitlines()[-1])


def find_agreed_failures(directory):
    failed = read_totals(directory, "verify")["failed"]
    assert read_totals(directory, "report")["verdict"][-1]["failed"] == failed
    assert [verdict.rule for verdict in Cluster(directory=directory).verify().failed] == failed
    return failed


@pytest.mark.parametrize("damage", DAMAGES)
def test_all_agree_on_a_damaged_file(tmp_path, damage):
    directory = unpack_project(tmp_path, "defaults")
    file = directory / "shared_data/output.txt"
    file.write_bytes(DAMAGES[damage](file.read_bytes()))
    failed = find_agreed_failures(directory)
    assert bool(failed) == (damage != "none")
    assert read_totals(directory, "verify", str(file))["failed"] == failed
    assert read_totals(directory, "verify", "--self-test").get("failed", []) == failed


def test_all_agree_on_a_damaged_copy_of_one_node(tmp_path):
    directory = unpack_project(tmp_path, "secured")
    assert not find_agreed_failures(directory)
    project = read_project(GlobalOptions(file=directory / "compose.yml"))
    file = next(path for path in project.outputs.values() if path != project.output)
    file.write_bytes(DAMAGES["changed line"](file.read_bytes()))
    assert "copies" in find_agreed_failures(directory)


def test_all_know_that_the_source_writes_another_separator(tmp_path):
    directory = unpack_project(tmp_path, "standalone")
    with (directory / "node_runtime/protocol/blocks.py").open("a", encoding="utf-8") as source:
        source.write('SEPARATOR = b"-" * 56 + b"\\n"\n')
    for file in directory.rglob("output.txt"):
        file.write_bytes(file.read_bytes().replace(b"#", b"-"))
    failed = read_totals(directory, "verify")["failed"]
    assert "framing" in failed
    assert read_totals(directory, "report")["verdict"][-1]["failed"] == failed
    assert read_totals(directory, "verify", "--run", "latest")["failed"] == failed


@pytest.mark.parametrize("form", COPIES)
def test_the_self_test_accepts_each_copy_that_verify_accepts(tmp_path, form):
    (tmp_path / "copy").write_bytes(COPIES[form](file_of(good_rounds(10))))
    votesync(tmp_path, "verify", "copy")
    votesync(tmp_path, "verify", "copy", "--self-test")


def test_a_file_that_is_repaired_during_the_check_is_checked_again(tmp_path):
    project = read_project(GlobalOptions(file=unpack_project(tmp_path, "defaults") / "compose.yml"))
    intact = project.output.read_bytes()
    project.output.write_bytes(DAMAGES["lost end"](intact))
    evidence = find_project_evidence(project, None)
    project.output.write_bytes(intact)
    report = check_run(evidence).report
    assert (report.failed, report.size) == ((), len(intact))


@pytest.mark.parametrize(("command", "code"), [("verify", 4), ("report", 2), ("timeline", 2), ("explain 1", 2)])
def test_a_mistyped_history_gets_the_same_hint(tmp_path, command, code):
    said = votesync(tmp_path, *command.split(), "--history", "histroy", code=code).stderr
    assert "histroy does not exist." in said
    assert "Name an existing file or directory." in said


@pytest.mark.parametrize("name", ["defaults", "hand-written", "text-logs"])
def test_the_method_tail_returns_what_the_command_prints_on_a_terminal(tmp_path, name):
    directory = unpack_project(tmp_path, name)
    options = GlobalOptions(file=next(directory.glob("*compose.yml")), engine="local", no_color=True)
    with contextlib.redirect_stdout(_TerminalBuffer()) as printed:
        tail(options, follow=False, last="3")
    assert "Message" in printed.getvalue()
    assert Cluster(directory=directory).tail(3) == printed.getvalue()


@pytest.mark.parametrize("has_all_votes", [True, False])
@pytest.mark.parametrize("damage", ["none", "lost end", "changed line"])
def test_the_report_goes_into_the_last_run_if_that_covers_the_file(tmp_path, damage, has_all_votes):
    directory = unpack_project(tmp_path, "defaults")
    file = directory / "shared_data/output.txt"
    file.write_bytes(DAMAGES[damage](file.read_bytes()))
    run = store.latest_run(directory / ".votesync/runs")
    if not has_all_votes:
        store.write_run(replace(run, final=False))
    votesync(directory, "report", "--engine", "local")
    place = run.path if has_all_votes and damage != "changed line" else directory
    assert list(directory.rglob("report.html")) == [place / "report.html"]
