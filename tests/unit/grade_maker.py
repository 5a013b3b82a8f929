"""Made-up runs of a scenario, with the real report of `verify` on a file."""

from dataclasses import replace

from verify_maker import write_history

from node_runtime.protocol.blocks import SEPARATOR, native_block
from votesync_cli.lab.grade.trial import Trial, TrialMessage, blocks_of
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.history import read_histories

SECOND = 1_000_000


def sent(session, seq, at, answered=None, node=0):
    """A message whose text is its number, sent and answered so many seconds after the start."""
    ended = None if answered is None else int(answered * SECOND)
    return TrialMessage(session, seq, 1000 + seq, str(seq), ((int(at * SECOND), node),), ended, None if ended is None else node)


def again(message, at, node):
    """The same message, sent once more."""
    return replace(message, sent=(*message.sent, (int(at * SECOND), node)))


def block(message, node=0):
    """A round with only this message."""
    return native_block(node, message.session, message.time, message.text) + SEPARATOR


def trial(directory, data, *messages):
    """The run of a scenario that left this file."""
    output = directory / "output.txt"
    output.write_bytes(data)
    histories = [write_history(directory / f"{one}.jsonl", _history(one, messages)) for one in {m.session for m in messages}]
    report = check(output, Evidence(read_histories(histories) if histories else None))
    return Trial(messages, report=report, blocks=blocks_of(output), looks=2)


def _history(session, messages):
    lines = [{"event": "begin", "session": session, "from": 1, "boot": "b", "mono": 0, "ts": 1.0, "exclusive": True}]
    for one in messages:
        if one.session == session:
            about = {"session": session, "seq": one.seq}
            first, *rest = one.sent
            lines.append({"event": "invoke", **about, "time": one.time, "text": one.text, "node": first[1], "mono": first[0]})
            lines += [
                {"event": "resend", "session": session, "from": one.seq, "to": one.seq, "node": node, "mono": mono}
                for mono, node in rest
            ]
            lines += [{"event": "ok", **about, "mono": one.answered}] if one.answered is not None else []
    return [*lines, {"event": "done", "session": session, "mono": 0}]
