"""A command that reads a part of the vote logs prints what it prints when it reads all of them."""

import shutil

import pytest

from tests.support.cli import votesync
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.finders import find_recorded_evidence

FAULT = {"id": 1, "kind": "delay", "from": [1], "to": [0], "amount": 5.0}


def run_rounds(maker, count):
    for number in range(count):
        maker.round(number % 3)


def stay_calm(maker):
    run_rounds(maker, 400)


def keep_a_fault(maker):
    maker.log_event(1, "fault", fault="delay", detail=FAULT)
    run_rounds(maker, 400)


def heal_a_fault(maker):
    maker.fault(1, "delay", 1000)
    run_rounds(maker, 400)


def lose_the_leader(maker):
    maker.kill_leader_mid_round(decided=True)
    maker.elect(1)
    run_rounds(maker, 400)


def restart_the_leader(maker):
    maker.propose_lost_rounds(3)
    maker.kill(0)
    maker.elect(1)
    maker.start(0)
    run_rounds(maker, 400)


def lose_the_leader_at_the_end(maker):
    run_rounds(maker, 400)
    maker.kill_leader_mid_round(decided=False)
    maker.elect(1)
    maker.round(1)


def set_a_clock_back_at_the_end(maker):
    run_rounds(maker, 400)
    maker.skew[2] = -3600.0
    maker.log_event(2, "fault", after=200, fault="skew", detail={"kind": "skew", "amount": -3_600_000.0})


def rotate_a_log(maker):
    maker.logs[1].clear()
    maker.fault(1, "delay", 1000)  # so the log begins with a fault that has ended
    run_rounds(maker, 400)


def add_fault_counts(maker):
    for log in maker.logs.values():
        count = 0
        for event in log:
            count += {"fault": 1, "heal": -1}.get(event["event"], 0)
            if event["event"] in ("ballot", "vote"):
                event["faults"] = count


@pytest.mark.parametrize(
    ("happen", "reads_part"),
    [
        (stay_calm, True),
        (keep_a_fault, False),
        (heal_a_fault, True),
        (lose_the_leader, False),
        (restart_the_leader, True),
        (lose_the_leader_at_the_end, True),
        (set_a_clock_back_at_the_end, True),
        (rotate_a_log, True),
    ],
)
def test_the_output_is_that_of_logs_which_have_to_be_read_whole(tmp_path, happen, reads_part):
    maker = FakeCluster(3)
    run_rounds(maker, 400)
    happen(maker)
    lines = len(maker.file_lines())
    questions = [f"explain {target}" for target in (1201, lines - 150, lines, "r404", "1:250")]

    def ask_all():
        commands = [*questions, "timeline -n 5", "tail -n 5"]
        return [votesync(tmp_path, *command.split(), "--json", "--run", "run", code=None).stdout for command in commands]

    run = maker.write_run(tmp_path / "run")
    assert RunReader(find_recorded_evidence(run)).read_last_rounds(5) is None
    from_whole_logs = ask_all()
    assert all(from_whole_logs)
    shutil.rmtree(run)
    add_fault_counts(maker)
    maker.write_run(run)
    assert (RunReader(find_recorded_evidence(run)).read_last_rounds(5) is not None) == reads_part
    assert ask_all() == from_whole_logs


@pytest.mark.parametrize("number", [2, 500, 1000])
def test_the_part_at_a_round_of_a_calm_run_covers_that_round(tmp_path, number):
    maker = FakeCluster(3)
    run_rounds(maker, 1000)
    add_fault_counts(maker)
    ballot = next(event for event in maker.logs[0] if event["event"] == "ballot" and event["round"] == number)
    part = RunReader(find_recorded_evidence(maker.write_run(tmp_path))).read_part_at(ballot["offset"])
    assert part.covers(number, [ballot["mono"]])
    assert len(part.lines) < sum(map(len, maker.logs.values()))
