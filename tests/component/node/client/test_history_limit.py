"""A client's history stays within its limit, and is still good for a restart and for `verify`."""

import json

from node_runtime.client.history import History, read_progress
from node_runtime.load.batch import _has_configured_size
from node_runtime.protocol.blocks import native_block
from node_runtime.protocol.config import LoadConfig
from tests.support.formats import render_round
from tests.support.permissions import mode_of, needs_modes
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check

LIMIT = 20_000


class SmallHistory(History):
    max_bytes = LIMIT


def send(history, numbers, *, window=3):
    for seq in numbers:
        history.invoke(seq, seq, str(seq), 0, 2 * seq)
        if seq > window:
            history.ok(seq - window, None, None, 2 * seq + 1)
        history.flush()


def test_a_long_history_keeps_what_a_restarted_client_needs(tmp_path):
    config = LoadConfig(0, (), "0", str(tmp_path), messages=5_000)
    for numbers in (range(1, 600), range(600, 1_201)):
        history = SmallHistory(config.history, "0")
        history.begin(numbers[0], 5_000)
        send(history, numbers)
        history.close()
        assert config.history.stat().st_size <= LIMIT

    with config.history.open("rb") as lines:
        progress = read_progress(lines, "0")
    assert (progress.acked, progress.last, progress.complete) == (1_197, 5_000, False)
    assert list(progress.pending) == [1_198, 1_199, 1_200]
    assert _has_configured_size(config, 5_000), "it is still the same batch"


@needs_modes
def test_a_private_history_stays_private_when_it_is_trimmed(tmp_path):
    path = tmp_path / "history.jsonl"
    path.touch(0o600)
    history = SmallHistory(path, "0")
    history.begin(1, 5_000)
    send(history, range(1, 600))
    history.close()
    assert path.stat().st_size <= LIMIT
    assert mode_of(path) == 0o600


def test_messages_without_an_answer_are_never_cut_off(tmp_path):
    history = SmallHistory(tmp_path / "client_1.jsonl", "0")
    history.begin(1, None)
    send(history, range(1, 500), window=1_000)
    history.close()
    events = [json.loads(line) for line in (tmp_path / "client_1.jsonl").read_bytes().splitlines()]
    assert [event["seq"] for event in events[1:]] == list(range(1, 500))


def test_verify_judges_the_messages_that_a_trimmed_history_still_has(tmp_path):
    path = tmp_path / "client_1.jsonl"
    history = SmallHistory(path, "0")
    history.begin(1, None)
    send(history, range(1, 1_001))
    history.close()

    def failed_rules(last, measured=None):
        output = tmp_path / "output.txt"
        output.write_bytes(b"".join(render_round([native_block(0, "0", seq, str(seq))]) for seq in range(1, last + 1)))
        report = check(output, Evidence(read_histories([path], measured)))
        return [verdict.rule for verdict in report.verdicts if verdict.status.name == "FAIL"]

    assert failed_rules(1_000) == []
    assert failed_rules(990) == ["no-loss"]
    assert failed_rules(990, {path: LIMIT + 1}) == [], "it was trimmed after it was measured, so these may be later"
