"""A second process reads the journals of a large file, with the same result as the first one."""

import os
import sys
from dataclasses import asdict

import psutil
import pytest

from tests.support.cli import votesync
from tests.support.journal_builders import chain, write
from tests.support.verify_builders import file_of, good_rounds, write_output
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.reading.checking import MIN_BYTES_AHEAD
from votesync_cli.second_process import call_in_second_process
from votesync_cli.verify.journal_evidence import read_journals_of

ROWS = good_rounds(4, sessions=1)
ROUNDS = chain(ROWS)


def write_journals(directory, rounds):
    return [write(directory, node, rounds, len(rounds), 0, nodes=3) for node in range(3)]


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("données", id="a name that is not ASCII"),
        pytest.param(
            os.fsdecode(b"caf\xe9"), id="not Unicode", marks=pytest.mark.skipif(sys.platform != "linux", reason="refused")
        ),
    ],
)
def test_journals_arrive_unchanged(tmp_path, name):
    directory = tmp_path / name
    directory.mkdir()
    data_dirs = [*write_journals(directory, ROUNDS), directory / "missing"]
    file = write_output(directory, file_of(ROWS).replace(b"Mensagem", b"mensagem"))
    arguments = file, file.stat().st_ino, data_dirs
    with call_in_second_process(read_journals_of, *arguments) as wait_for_journals:
        received = wait_for_journals()
    expected = [asdict(journal) | {"ends": list(journal.ends)} for journal in read_journals_of(*arguments)]
    assert len(received) == 4
    assert list(map(asdict, received)) == expected


@pytest.mark.skipif(not os.path.exists("/dev/stdin"), reason="needs /dev/stdin")
@pytest.mark.parametrize("path", ["/dev/stdin", "/dev/fd/77"])
def test_no_journal_is_compared_with_what_a_path_means_in_the_second_process(tmp_path, path):
    inode = write_output(tmp_path, file_of(ROWS)).stat().st_ino
    with call_in_second_process(read_journals_of, path, inode, write_journals(tmp_path, ROUNDS)) as wait_for_journals:
        assert wait_for_journals() == []


def test_a_call_that_fails_is_an_error_with_its_reason(tmp_path):
    call = call_in_second_process(read_journals_of, tmp_path, tmp_path.stat().st_ino, [])
    with call as wait_for_journals, pytest.raises(EnvironmentFault, match="IsADirectoryError"):
        wait_for_journals()


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="needs a named pipe")
def test_the_process_ends_with_the_block_although_its_call_has_not_returned(tmp_path):
    os.mkfifo(tmp_path / "never written")
    others = set(psutil.Process().children())
    with call_in_second_process(read_journals_of, tmp_path / "never written", (tmp_path / "never written").stat().st_ino, []):
        (process,) = set(psutil.Process().children()) - others
    assert not process.is_running()


@pytest.mark.parametrize(("last_text", "code"), [pytest.param("x", 0, id="intact"), pytest.param("y", 1, id="edited")])
def test_a_large_file_is_compared_with_its_journals(tmp_path, last_text, code):
    count = MIN_BYTES_AHEAD // 1000
    rows = [[(0, "0", 10**15 + number, f"{number} " + "x" * 1000)] for number in range(count)]
    write_journals(tmp_path, chain(rows))
    write_output(tmp_path, last_text.encode().join(file_of(rows).rsplit(b"x", 1)))
    done = votesync(tmp_path, "verify", "output.txt", "--journals=.", code=code)
    assert ("violates agreement" in done.stdout) is bool(code)
    assert "the file matches what each node has stored" in done.stdout or code
