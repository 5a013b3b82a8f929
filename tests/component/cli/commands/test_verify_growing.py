"""`verify` on copies of the file that grow while it gathers the evidence."""

import threading

import pytest

from tests.support.local_projects import node, project
from tests.support.memory_engine import MemorySwarm
from tests.support.verify_builders import file_of, good_rounds, write_histories
from tests.support.waiting import LIMIT
from votesync_cli.evidence.reading.checking import read_for_checker
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.verify.rules.check import check

MORE = good_rounds(6, sessions=2)
ROUNDS = MORE[:4]


@pytest.fixture
def copies(tmp_path):
    """Two copies. The first one lacks a round that clients were answered."""
    made = project(tmp_path, *[node(tmp_path, each, FILE="copies", SHARED_DIR=f"/shared/node_{each}") for each in range(2)])
    for path, has in zip(made.outputs.values(), (3, 4), strict=True):
        path.parent.mkdir(parents=True)
        path.write_bytes(file_of(ROUNDS[:has]))
    history = made.shared_dir / "history"
    history.mkdir()
    write_histories(history, ROUNDS)
    return made


def verdicts(case):
    return {verdict.rule: str(verdict.status) for verdict in check(case.file, read_for_checker(case), case.size).verdicts}


def write(project, node, rounds):
    """A node writes its copy up to these rounds, and the clients get their answers."""
    project.outputs[node].write_bytes(file_of(rounds))
    write_histories(project.shared_dir / "history", rounds)


def test_the_copy_is_chosen_after_the_histories_are_measured(copies):
    """Otherwise, the furthest copy may have fallen behind what was acknowledged."""
    engine, steps = MemorySwarm(), iter([(0, 5), (1, 6)])

    def fetch(_):
        node, rounds = next(steps)
        write(copies, node, MORE[:rounds])
        return ()

    engine.fetch_files = fetch
    case = find_project_evidence(copies, engine)
    assert (case.file, case.size) == (copies.outputs[0], len(file_of(MORE[:5])))
    assert verdicts(case)["no-loss"] == "PASS"


def test_what_is_acknowledged_after_the_file_was_measured_is_not_lost(copies):
    case = find_project_evidence(copies, None)
    write(copies, 1, MORE)
    assert (case.size, verdicts(case)["no-loss"]) == (len(file_of(ROUNDS)), "PASS")


def test_what_was_acknowledged_before_and_is_in_no_copy_is_lost(copies):
    write_histories(copies.shared_dir / "history", MORE)
    assert verdicts(find_project_evidence(copies, None))["no-loss"] == "FAIL"


def test_a_copy_that_stays_behind_has_lost_nothing(copies):
    assert verdicts(find_project_evidence(copies, None, file=copies.outputs[0]))["no-loss"] != "FAIL"


def test_a_round_that_is_being_written_is_waited_for(copies):
    whole = file_of(ROUNDS)
    with copies.outputs[1].open("wb", buffering=0) as stream:
        stream.write(whole[:-20])
        late = threading.Timer(0.1, stream.write, [whole[-20:]])
        late.start()
        case = find_project_evidence(copies, None, wait_seconds=LIMIT)
        late.join()
    assert case.size == len(whole)
