"""Makes files and histories for the tests of the checker."""

import json
from pathlib import Path
from typing import Any

from node_runtime.protocol.blocks import SEPARATOR, native_body, render_block
from votesync_cli.verify.finding import Step
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.run_facts import RunFacts, RunState, summarize_file
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import CheckedFile, Report, Status, Verdict

Row = tuple[int, str, int, str]  # node, session, time, text
HISTORY_RULES = ("no-loss", "no-duplicate", "no-invention", "real-time")


def blocks(*rows: Row) -> bytes:
    """Return a native block for each row."""
    return b"".join(render_block(node, native_body(session, time, text)) for node, session, time, text in rows)


def closed_round(*rows: Row) -> bytes:
    """Return one round: the rows' blocks and a separator."""
    return blocks(*rows) + SEPARATOR


def good_rounds(rounds: int, sessions: int = 3) -> list[list[Row]]:
    """Return rounds with the next message of each session. Times ascend within a round, and go back after it."""
    return [[(s, str(s), 1000 + 10 * s + r, str(r + 1)) for s in range(sessions)] for r in range(rounds)]


def file_of(rounds: list[list[Row]]) -> bytes:
    """Return the file that has these rounds."""
    return b"".join(closed_round(*rows) for rows in rounds)


def history_lines(rounds: list[list[Row]], session: str) -> list[dict[str, Any]]:
    """Return the history that the client of `session` would record while these rounds are written in turn."""
    lines: list[dict[str, Any]] = []
    seq = 0
    for number, rows in enumerate(rounds):
        for node, name, time, text in rows:
            if name == session:
                seq += 1
                message = {"session": session, "seq": seq}
                lines.append({"event": "invoke", **message, "time": time, "text": text, "node": node, "mono": 100 * number})
                lines.append({"event": "ok", **message, "round": number + 1, "offset": None, "mono": 100 * number + 50})
    begin = {"event": "begin", "session": session, "from": 1, "to": seq, "boot": "b", "mono": 0, "ts": 1.0}
    counts = {"acked": seq, "unknown": 0, "failed": 0, "complete": True}
    done = {"event": "done", "session": session, **counts, "mono": 9, "ts": 2.0}
    return [begin, *lines, done]


def write_histories(directory: Path, rounds: list[list[Row]]) -> list[Path]:
    """Write one history file per session, and return their paths."""
    sessions = sorted({row[1] for rows in rounds for row in rows})
    return [write_history(directory / f"client_{session}.jsonl", history_lines(rounds, session)) for session in sessions]


def write_history(path: Path, lines: list[dict[str, Any]]) -> Path:
    """Write a history file in the client's format. Lines without a number get their line number."""
    text = "".join(json.dumps(line, separators=(",", ":"), ensure_ascii=False) + "\n" for line in number_history(lines))
    path.write_text(text, "utf-8")
    return path


def write_short_history(directory, words, session="a", *, exclusive=True, done=True, boot="b", shift=0, base=0, **fields):
    """Write a history. Message `2` is sent at 20 and acknowledged at 25; `2?` gets no answer, and `2!` is refused."""
    lines = [{"event": "begin", "from": int(words[0]), "boot": boot, "mono": 0, "ts": 1.0, "exclusive": exclusive}]
    for word in words.split():
        seq = int(word[0])
        lines.append({"event": "invoke", "seq": seq, "time": base + seq, "text": word[0], "node": 0, "mono": 10 * seq + shift})
        if word[1:] != "?":
            lines.append({"event": "fail" if word[1:] else "ok", "seq": seq, "mono": 10 * seq + 5 + shift})
    lines += [{"event": "done", "mono": 99, "ts": 2.0}] * done
    return write_history(directory / f"{session}.jsonl", [line | {"session": session} | fields for line in lines])


def number_history(lines: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Give the lines their numbers now, so that removing one leaves a gap."""
    numbered = ("begin", "ok", "fail", "done")
    return [line | {"line": line.get("line", n)} if line["event"] in numbered else line for n, line in enumerate(lines, 1)]


def write_output(directory: Path, data: bytes) -> Path:
    """Write the shared file, and return its path."""
    path = directory / "output.txt"
    path.unlink(missing_ok=True)  # ext4 waits for the disk if a file is truncated and written again
    path.write_bytes(data)
    return path


def verdicts(directory: Path, data: bytes, histories: list[Path] | None = None, **evidence) -> dict[str, Verdict]:
    """Check a file with this content, and return the verdicts by rule."""
    return {verdict.rule: verdict for verdict in report(directory, data, histories, **evidence).verdicts}


def report(directory: Path, data: bytes, histories: list[Path] | None = None, **evidence) -> Report:
    """Check a file with this content, and return the report."""
    checked = check(write_output(directory, data), Evidence(read_histories(histories) if histories else None, **evidence))
    return add_result(checked)


def add_result(checked: CheckedFile) -> Report:
    """Return the report on a file of votesync's own nodes, of whose run nothing else is known."""
    facts = RunFacts(summarize_file(checked), RunState(), may_be_custom=False, is_only_text=True)
    return Report.of(checked, judge_run(facts, {Step.REPAIR: checked.advice}))


def failed_rules(rules: dict[str, Verdict]) -> set[str]:
    """Return the rules that failed."""
    return {rule for rule, verdict in rules.items() if verdict.status is Status.FAIL}


def history_rules_passed(rules: dict[str, Verdict]) -> bool:
    """Return True if all rules that need histories passed."""
    return {rules[rule].status for rule in HISTORY_RULES} == {Status.PASS}
