"""After a restore, the vote logs of the history that was given up are no evidence against the file."""

from node_runtime.protocol.votelog import encode
from tests.support.cli import votesync
from tests.support.journal_builders import chain, make_logs, write
from tests.support.rules import list_failed_rules
from tests.support.verify_builders import file_of, good_rounds, write_output
from tests.support.vote_builders import NODES, events, number_lines

ROUNDS = good_rounds(6, sessions=NODES)
IN_BACKUP = 3
GIVEN_UP = [*ROUNDS[:IN_BACKUP], *([(0, "0", 5000 + number, "only in the original")] for number in range(5))]


def verify(directory, *runs, code=0):
    made = chain(ROUNDS)
    for node in range(NODES):
        write(directory / "journals", node, made, len(made))
    lines = (encode(event) for node in range(NODES) for logs in runs for event in number_lines(logs)[node])
    (directory / "votes.log").write_bytes(b"".join(lines))
    write_output(directory, file_of(ROUNDS))
    words = ("verify", "output.txt", "--votes", "votes.log", "--journals", "journals")
    return votesync(directory, *words, code=code).stdout


def test_the_rounds_of_the_backup_and_those_after_the_restore_are_checked(tmp_path):
    output = verify(tmp_path, make_logs(GIVEN_UP), make_logs(ROUNDS, IN_BACKUP + 1, term=2, leader=1))
    assert "only the node with the permission wrote" in output
    assert "a majority voted for each round" in output
    assert "only the text and the named evidence were checked" in output
    assert "Left out: 5 rounds in the vote logs that no journal has" in output


def test_a_term_may_have_another_leader_after_the_restore(tmp_path):
    given_up = make_logs(GIVEN_UP, IN_BACKUP + 1, term=2)
    output = verify(tmp_path, make_logs(ROUNDS[:IN_BACKUP]), given_up, make_logs(ROUNDS, IN_BACKUP + 1, term=2, leader=1))
    assert "only the node with the permission wrote" in output
    assert "a majority voted for each round" in output


def test_rounds_that_only_the_backup_has_are_not_checked(tmp_path):
    assert "checked for only 3 of 6 rounds" in verify(tmp_path, make_logs(GIVEN_UP))


def test_a_violation_after_the_restore_is_found(tmp_path):
    logs = make_logs(ROUNDS, IN_BACKUP + 1, term=2)
    events(logs, "turn", 5)[0]["turns"][0][1] += 1
    assert "one-writer" in list_failed_rules(verify(tmp_path, make_logs(GIVEN_UP), logs, code=1))


def test_a_decided_round_that_a_running_node_saw_replaced_is_a_violation(tmp_path):
    before = make_logs(GIVEN_UP)
    after = make_logs(ROUNDS, IN_BACKUP + 1, term=2, leader=1)
    last = before[2].pop()
    after[2] = [*before[2], *(event | {"mono": last["mono"] + event["mono"]} for event in after[2][1:])]
    before[2] = []
    assert "majority" in list_failed_rules(verify(tmp_path, before, after, code=1))


def test_journals_that_lack_the_end_of_the_file_do_not_excuse_it(tmp_path):
    made = chain(ROUNDS[:IN_BACKUP])
    write(tmp_path, 0, made, len(made))
    (tmp_path / "votes.log").write_bytes(b"".join(encode(event) for log in make_logs(GIVEN_UP).values() for event in log))
    write_output(tmp_path, file_of(ROUNDS))
    assert "majority" in list_failed_rules(
        votesync(tmp_path, "verify", "output.txt", "--votes=votes.log", "--journals=.", code=1).stdout
    )
