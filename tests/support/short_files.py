"""Files of a few messages, and the verdicts on them as one line of text."""

from node_runtime.protocol.blocks import SEPARATOR
from tests.support.verify_builders import (
    blocks,
    closed_round,
    write_history,
)
from votesync_cli.cluster.project.node_kinds import EDITED

ROUND = closed_round((0, "a", 1, "1"))
BLOCK = blocks((0, "a", 2, "2"))
FREE_FORM = b"Container 0 \nMensagem: hello\n"
MIXED_LINES = b"Container 0 \nContainer 1 \nMensagem: a\nMensagem: b\n" + SEPARATOR
CUSTOM = {"node_kind": EDITED}  # the nodes are the user's


def write_messages(words):
    """Return a round for each word, such as `a1`: message 1 of session a, whose time is 1 too."""
    return b"".join(closed_round((0, word[0], int(word[1:]), word[1:])) for word in words.split())


def describe(verdict):
    example = verdict.counterexample
    return f"{verdict.status}: {verdict.summary}" + (f" | {example.what} | {example.hint}" if example else "")


def describe_rule(checked, rule):
    return describe(next(verdict for verdict in checked.verdicts if verdict.rule == rule))


def record_attempts(directory, *attempts, ts=1.0):
    """Write a history of session a. An attempt is a number, its text (which is its time too), and the answers to it."""
    lines = [{"event": "begin", "from": 1, "boot": "b", "mono": 0, "ts": ts, "exclusive": True}]
    for moment, (seq, text, *answers) in enumerate(attempts, 1):
        lines.append({"event": "invoke", "seq": seq, "time": text, "text": str(text), "node": 0, "mono": 10 * moment})
        lines += [{"event": answer, "seq": seq, "mono": 10 * moment + 5} for answer in answers]
    return [write_history(directory / "a.jsonl", [line | {"session": "a"} for line in lines])]
