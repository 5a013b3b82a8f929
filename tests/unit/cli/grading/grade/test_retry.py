"""A failure of `grade` itself is never a verdict on the node."""

import pytest

from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.grading.grade.retry import retry_run


def failing_first(*errors):
    left = list(errors)

    def run():
        if left:
            raise left.pop(0)
        return "played"

    return run


def test_a_run_that_could_not_be_played_is_played_again():
    run = failing_first(CommandFailed("links does not respond.", "Wait."), EnvironmentFault("The port is taken.", "Free it."))
    notes = []
    assert retry_run(run, "The run", notes) == "played"
    assert [note.partition("node. ")[2] for note in notes] == ["links does not respond.", "The port is taken."]


def test_a_run_that_can_never_be_played_does_not_have_the_exit_code_of_a_broken_promise():
    with pytest.raises(EnvironmentFault, match=r"no verdict\. links does not respond") as raised:
        retry_run(failing_first(*[CommandFailed("links does not respond.", "Wait.")] * 3), "The run", [])
    assert raised.value.exit_code == 4


@pytest.mark.parametrize(("failures", "result"), [(1, "played"), (2, "played"), (3, "no leader")])
def test_an_unsettled_election_counts_only_in_the_third_attempt(failures, result):
    results = iter([*["no leader"] * failures, "played"])
    notes = []
    assert retry_run(lambda: next(results), "The run", notes, lambda played: played == "no leader") == result
    assert "delays an election" in notes[0]
