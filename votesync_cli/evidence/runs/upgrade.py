"""Converts the records of a run that an earlier release has stored, so that all other code sees today's form.

The conversion happens in memory, each time that a record is read. It writes nothing, because a run may be somebody else's
archive. Each step looks at the record and not at a version number, and leaves a record of today as it is. The steps spell out
the names of files and keys, since those of a release never change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from votesync_cli.cluster.project.node_kinds import infer_kind_from_files
from votesync_cli.cluster.project.spec import node_service_name, parse_node_service_name
from votesync_cli.debug_log import suppress_and_log

Record = dict[str, Any]
Step = Callable[[Record, Path], None]  # changes a record, and may read the directory of its run


def upgrade_record(name: str, record: Record, run: Path) -> Record:
    """Bring `record`, which was just read from the file `name` of the directory `run`, into today's form, and return it.

    A step that meets a damaged value is left out. The reader of the record decides what the damage means.
    """
    for step in _STEPS[name]:
        with suppress_and_log(AttributeError, KeyError, TypeError, ValueError):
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


def _mark_rows_of_grade(record: Record, _run: Path) -> None:
    """Before 0.7.0, the rows of `grade` had no `found_by`. Only they repeat the counterexample as their detail."""
    for row in _list_rows(record, "verify"):
        match row:
            case {"status": "FAIL", "detail": detail, "counterexample": {"what": what, "places": []}} if detail == what:
                row.setdefault("found_by", "grade")


def _add_delays_writes(record: Record, _run: Path) -> None:
    """Up to 0.17.0, only the required delays show that `chaos` ran the test with slow nodes."""
    for row in _list_rows(record, "chaos"):
        match row:
            case {"facts": {"chaos": dict(chaos)}}:
                chaos.setdefault("delays_writes", chaos.get("required_delays", 0) > 0)


def _name_broken_rules(record: Record, _run: Path) -> None:
    """Up to 0.19.0, the clauses of the broken rules are a list. Up to 0.17.0, they also stand for the names of the rules."""
    for row in (*_list_rows(record, "verify"), *_list_rows(record, "chaos")):
        match row:
            case {"facts": {"file": {"broken_rules": list(clauses)} as file}}:
                file["broken_rules"] = dict(zip(file.pop("rule_names", clauses), clauses, strict=True))


def _add_conclusion(record: Record, _run: Path) -> None:
    """0.18.0 stored only the conclusion of `chaos`. It holds unless `verify` has checked another file since, or found more."""
    if record.get("conclusion"):
        return
    checked = _find_totals(record, "verify")
    match totals := _find_totals(record, "chaos"):
        case {"facts": {"file": {"size": size}}, "verdict": word} if size == checked.get("size"):
            if word == "FAIL" or checked["verdict"] != "FAIL":
                record["conclusion"] = totals


def _rename_findings_of_chaos(record: Record, _run: Path) -> None:
    """Up to 0.19.0, the reasons for the verdict of `chaos` have other keys."""
    for row in _list_rows(record, "chaos"):
        for old, new in ("wrong", "violations"), ("doubts", "inconclusive_reasons"):
            if old in row:
                row[new] = row.pop(old)


def _list_rows(record: Record, command: str) -> list[Record]:
    return [row for row in record.get(command) or () if isinstance(row, dict)]


def _find_totals(record: Record, command: str) -> Record:
    return next((row for row in reversed(_list_rows(record, command)) if "verdict" in row), {})


# The steps for each file. A step sees the results of those before it, so a new one goes to the end.
_STEPS: dict[str, Sequence[Step]] = {
    "run.json": (_add_cut_logs, _add_node_kind, _add_services),
    "verdict.json": (_mark_rows_of_grade, _add_delays_writes, _name_broken_rules, _add_conclusion, _rename_findings_of_chaos),
}
