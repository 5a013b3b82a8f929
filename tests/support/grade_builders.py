"""Builds fake runs of a grading scenario, with the real report of `verify` on their file."""

from dataclasses import replace

from node_runtime.protocol.blocks import SEPARATOR, native_block
from tests.support.verify_builders import write_history
from votesync_cli.grading.grade.trial import Trial, TrialMessage, read_all_blocks
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check

SECOND = 1_000_000


def sent_message(session, seq, at, answered=None, node=0):
    """Return a message whose text is its number. `at` and `answered` are in seconds after the start."""
    attempts = ((int(at * SECOND), node),)
    if answered is None:
        return TrialMessage(session, seq, 1000 + seq, str(seq), attempts, None, None)
    return TrialMessage(session, seq, 1000 + seq, str(seq), attempts, int(answered * SECOND), node)


def resend(message, at, node):
    """The same message, sent once more."""
    return replace(message, sent=(*message.sent, (int(at * SECOND), node)))


def round_bytes(message, node=0):
    """Return the bytes of a round with only this message."""
    return native_block(node, message.session, message.time, message.text) + SEPARATOR


def make_trial(directory, data, *messages):
    """Return a run of a scenario that sent these messages and left `data` in the file."""
    output = directory / "output.txt"
    output.write_bytes(data)
    sessions = {message.session for message in messages}
    histories = [write_history(directory / f"{session}.jsonl", _history(session, messages)) for session in sessions]
    report = check(output, Evidence(read_histories(histories) if histories else None))
    return Trial(messages, report=report, blocks=read_all_blocks(output), changes_seen=2)


def _history(session, messages):
    lines = [{"event": "begin", "session": session, "from": 1, "boot": "b", "mono": 0, "ts": 1.0, "exclusive": True}]
    for message in messages:
        if message.session != session:
            continue
        seq = message.seq
        key = {"session": session, "seq": seq}
        (mono, node), *resends = message.sent
        lines.append({"event": "invoke", **key, "time": message.time, "text": message.text, "node": node, "mono": mono})
        for mono, node in resends:
            lines.append({"event": "resend", "session": session, "from": seq, "to": seq, "node": node, "mono": mono})
        if message.answered is not None:
            lines.append({"event": "ok", **key, "mono": message.answered})
    return [*lines, {"event": "done", "session": session, "mono": 0}]
