"""Converts the records of a run that an earlier release has stored, so that all other code sees today's form.

The conversion happens in memory, each time that a record is read. It writes nothing, because a run may be somebody else's
archive. Each step looks at the record and not at a version number, and leaves a record of today as it is. The steps spell out
the names of files and keys, since those of a release never change.
"""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from votesync_cli.cluster.project.node_kinds import infer_kind_from_files
from votesync_cli.cluster.project.spec import node_service_name, parse_node_service_name
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.verify.decision import Answer, decide, read_answers
from votesync_cli.verify.finding import Code, Finding, Question, Reply

Record = dict[str, Any]
Step = Callable[[Record, Path], None]  # changes a record, and may read the directory of its run


def upgrade_record(name: str, record: Record, run: Path) -> Record:
    """Bring `record`, which was just read from the file `name` of the directory `run`, into today's form, and return it.

    A step that meets a damaged value is left out. The reader of the record decides what the damage means.
    """
    for step in _STEPS[name]:
        with suppress_and_log(AttributeError, KeyError, OSError, TypeError, ValueError):
            step(record, run)
    return record


# --- run.json ---


def _add_cut_logs(record: Record, run: Path) -> None:
    """0.1.0 did not say which logs are incomplete. If anything is missing, each of them may be."""
    if "cut_logs" not in record and record.get("missing"):
        record["cut_logs"] = [log.stem for log in (run / "votes").glob("[!.]*.log")]


def _add_node_kind(record: Record, run: Path) -> None:
    """Up to 0.9.0, only the gathered files show what the nodes were."""
    if record.get("kept") and "node_kind" not in record:
        names = {file.name for directory in ("votes", "clients") for file in (run / directory).glob("*")}
        record["node_kind"] = infer_kind_from_files(names).name


def _add_services(record: Record, run: Path) -> None:
    """Up to 0.10.0, a run has only the logs of its nodes, and in 0.10.0 the exit codes of those that had ended."""
    if record.get("services"):
        return
    exit_codes = {int(node): code for node, code in (record.get("exit_codes") or {}).items()}
    names = record.get("node_names") or {}
    logged = (parse_node_service_name(log.stem) for log in (run / "votes").glob("*.log"))
    record["services"] = [
        {
            "service": names.get(str(node), node_service_name(node)),
            "role": "node",
            "id": node,
            "state": "exited" if node in exit_codes else "running",
            "exit_code": exit_codes.get(node),
        }
        for node in sorted({*exit_codes, *(node for node in logged if node is not None)})
    ]


# --- verdict.json ---

_PASSES = ("PASS", "ORDER NOT TESTED", "no-mistake", "order-not-tested")
# The codes for an old "no" and an old "probably not".
_CODES_OF_QUESTION = {
    Question.RUNS: (Code.HANG, Code.POSSIBLE_HANG),
    Question.WRITERS: (Code.TWO_WRITERS, Code.POSSIBLE_TWO_WRITERS),
    Question.FORMAT: (Code.OTHER_FORMAT, Code.POSSIBLE_LOSS),
}


def _mark_rows_of_grade(record: Record, _run: Path) -> None:
    """Before 0.7.0, the rows of `grade` had no `found_by`. Only they repeat the counterexample as their detail."""
    for row in list_rows(record, "verify"):
        match row:
            case {"status": "FAIL", "detail": detail, "counterexample": {"what": what, "places": []}} if detail == what:
                row.setdefault("found_by", "grade")


def _add_conclusion(record: Record, _run: Path) -> None:
    """0.18.0 stored only the conclusion of `chaos`. It holds unless `verify` has checked another file since, or found more."""
    if record.get("conclusion") or "format" in record:
        return
    checked = _find_totals(record, "verify")
    match totals := _find_totals(record, "chaos"):
        case {"facts": {"file": {"size": size}}, "verdict": word} if size == checked.get("size"):
            if word == "FAIL" or checked["verdict"] != "FAIL":
                record["conclusion"] = totals


def _convert_result(record: Record, _run: Path) -> None:
    """Up to 0.19.0, the `verdict` covered only the rules, and a `word` or an `outcome` said the rest.

    What only `chaos` had seen was part of its own last row.
    """
    if "format" in record or not (totals := _find_totals(record, "verify") or _find_totals(record, "chaos")):
        return
    old = record.get("conclusion") or {}
    seen: list[Finding] = []
    with suppress_and_log(AttributeError, KeyError, TypeError, ValueError):  # the rules still have their verdict
        chaos = _find_totals(record, "chaos")
        seen += _list_observations(chaos)
        record["observed_at"] = chaos.get("facts", {}).get("chaos", {}).get("ended_at", 0)
    broken = [str(row["rule"]) for row in list_rows(record, "verify") if row.get("status") == "FAIL"]
    found = [*seen, *(Finding.of_broken_rule(rule, f"the file violates {rule}") for rule in broken)]
    found += map(_convert_answer, read_answers(old.get("answers", ())))
    has_passed = totals["verdict"] == "PASS" and old.get("word", old.get("outcome", "PASS")) in _PASSES
    code = Code.PASSED if has_passed and not totals.get("may_be_stale") else Code.NO_EVIDENCE
    if totals.get("failed_clients") or (totals["verdict"] == "FAIL" and not any(each.answer is Reply.NO for each in found)):
        code = Code.CRASH if totals.get("failed_clients") else Code.BROKEN_RULE
    text = f"an earlier release said: {old.get('heading') or totals['verdict']}"
    conclusion = decide([*found, Finding(Question.RUNS, code, text)], [Question.RUNS])
    record["conclusion"] = conclusion.to_json() | {"idle_nodes": old.get("idle_nodes", [])}
    record["observations"] = [finding.to_json() for finding in seen]


def _collect_facts(record: Record, run: Path) -> None:
    """Up to 0.20.0, the facts were spread over the last result, the rows of the rules, and the findings of `chaos`."""
    if record.get("format", 2) != 2:
        return
    conclusion = record.get("conclusion") or {}
    size = next((row["size"] for row in list_rows(record, "verify") if "size" in row), 0)
    end = {"size": size, "digest": Start.at(run / "output.txt", size).digest}
    failed = (row for row in list_rows(record, "verify") if row.get("status") == "FAIL" and "rule" in row)
    facts = record["facts"] = {"broken_rules": [{"row": row, "sha256": record.get("sha256", "")} for row in failed]}
    error_times = {node["name"]: 1.0 for node in conclusion.get("idle_nodes", ()) if node.get("error_lines")}
    if error_times or record.get("expected_messages"):
        facts["file_states"] = [end | {"error_times": error_times, "expected": record.get("expected_messages", 0)}]
    if findings := record.get("observations"):
        turns = dict(record.get("turns", {}))
        if turns.get("seen", 0) != record.get("expected_messages"):  # a first content counted only if that gave this number
            turns["seen"] = turns.get("seen", 0) + turns.get("first_contents", 0)
        excuses = ("see above" for each in findings if each["code"] == "side-effect")
        test = {
            "findings": findings,
            "turns": turns,
            "ended_at": record.get("observed_at", 0),
            "crash_excuse": next(excuses, ""),
        }
        has_passed = any((each["question"], each["answer"]) == ("keeps_running", "yes") for each in findings)
        tested = _find_totals(record, "chaos").get("under_load", 0)
        facts["tests"] = [end | test | {"ending": "writing", "noun": "fault", "tested": tested, "stops_run": has_passed}]
    if conclusion.get("reason") in ("cannot-write", "still-running"):
        record["stamp"] = "outdated"


def _list_observations(chaos: Record) -> Iterator[Finding]:
    """Yield what an old last row of `chaos` says on the nodes. A check finds the broken rules again."""
    writers = [each for each in read_answers(chaos.get("answers", ())) if each.question is Question.WRITERS]
    yield from map(_convert_answer, writers)
    for text in chaos.get("wrong", ()):
        if " violates " not in text and not any(text in each.evidence for each in writers):
            yield Finding(Question.RUNS, Code.CRASH if "exited unexpectedly" in text else Code.HANG, text.rstrip("."))


def _convert_answer(answer: Answer) -> Finding:
    no, doubt = _CODES_OF_QUESTION.get(answer.question, (Code.BROKEN_RULE, Code.POSSIBLE_LOSS))
    if answer.question is Question.RUNS and "crashed" in answer.evidence:
        no = Code.CRASH
    codes = {Reply.NO: no, Reply.PROBABLY_NOT: doubt, Reply.NOT_TESTED: Code.NO_EVIDENCE, Reply.YES: Code.PASSED}
    return Finding(answer.question, codes[answer.answer], answer.evidence)


def list_rows(record: Record, key: str) -> list[Record]:
    """Return the objects in a list of a record, which may be damaged."""
    rows = record.get(key)
    return [row for row in rows if isinstance(row, dict)] if isinstance(rows, list) else []


def _find_totals(record: Record, command: str) -> Record:
    return next((row for row in reversed(list_rows(record, command)) if "verdict" in row), {})


# The steps for each file. A step sees the results of those before it, so a new one goes to the end.
_STEPS: dict[str, Sequence[Step]] = {
    "run.json": (_add_cut_logs, _add_node_kind, _add_services),
    "verdict.json": (_mark_rows_of_grade, _add_conclusion, _convert_result, _collect_facts),
}
