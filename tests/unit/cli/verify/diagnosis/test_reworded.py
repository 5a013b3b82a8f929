"""A message is not called lost if the file has it in other words."""

import pytest

from tests.support.verify_builders import failed_rules, file_of, good_rounds, verdicts, write_histories
from votesync_cli.verify.verdict import Status

ROUNDS = good_rounds(3)
REWORDINGS = [
    [(b"Mensagem", b"Message")],
    [(b"Container", b"Node")],
    [(b"client", b"cliente"), (b"time", b"tempo")],
    [(b"Container", b"Node"), (b"Mensagem", b"Message"), (b"#", b"-")],
]


def reword(data, replacements):
    for old, new in replacements:
        data = data.replace(old, new)
    return data


@pytest.mark.parametrize("intact_rounds", [0, 1])
@pytest.mark.parametrize("replacements", REWORDINGS)
def test_only_the_form_fails(tmp_path, replacements, intact_rounds):
    data = file_of(ROUNDS[:intact_rounds]) + reword(file_of(ROUNDS[intact_rounds:]), replacements)
    rules = verdicts(tmp_path, data, write_histories(tmp_path, ROUNDS))
    assert failed_rules(rules) == {"framing"}
    assert rules["no-loss"].status is Status.NOT_CHECKED
    assert (rules["no-loss"].coverage.checked, rules["no-loss"].coverage.total) == (3 * intact_rounds, 9)


@pytest.mark.parametrize("replacements", REWORDINGS)
def test_a_message_that_is_in_no_line_is_still_lost(tmp_path, replacements):
    data = reword(file_of([*ROUNDS[:2], ROUNDS[2][:2]]), replacements)
    no_loss = verdicts(tmp_path, data, write_histories(tmp_path, ROUNDS))["no-loss"]
    assert no_loss.violations == 1
    assert no_loss.counterexample.what.startswith("message 3 of session 2")
