"""Sample results of every command. They need no clock and no cluster, so they are always the same."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path, PurePosixPath
from typing import Any

from votesync_cli.chaos.inject import FaultDone, fault_table
from votesync_cli.chaos.plan import draw_chaos_plan, schedule_table
from votesync_cli.chaos.results import ChaosResult, Counts, FaultRecord, TimelineRow, timeline_table
from votesync_cli.cluster.deploy.plan import Operation
from votesync_cli.cluster.engines.base import NodeStatus, ServiceState
from votesync_cli.commands import doctor, ps, status, wait
from votesync_cli.commands.doctor import Check
from votesync_cli.evidence.runs.results import RunSummary, run_details, run_listing
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.runs.verdicts import RunVerdict
from votesync_cli.grading.compare.results import Comparison, Contender, ContenderResult, Cost
from votesync_cli.grading.grade.card import ScenarioResult
from votesync_cli.grading.grade.failure_report import FailureReport as Story
from votesync_cli.grading.grade.judge import Grade, PromiseGrade
from votesync_cli.grading.grade.promises import PROMISES
from votesync_cli.operations.sending.lines import describe_replies
from votesync_cli.result import CommandResult, Result, Said
from votesync_cli.verify.result.judge import judge_run
from votesync_cli.verify.result.run_facts import RunFacts, RunState, summarize_file
from votesync_cli.verify.rules.self_test import DamageTrial, trial_table
from votesync_cli.verify.verdict import CheckedFile, Counterexample, Place, Report, Status, Verdict
from votesync_cli.views.bench.figures import build_bench_result
from votesync_cli.views.start_summary import describe_plan
from votesync_cli.views.stats import Distribution
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot, build_who_result

ZONE = UTC


def _service(role: str, number: int, state: str = "running", code: int | None = None) -> ServiceState:
    name = f"cluster_sync_{number + 1}" if role == "node" else f"client_{number}"
    health = "healthy" if role == "node" and state == "running" else ""
    address = f"127.0.0.1:{5000 + number}" if role == "node" and state == "running" else None
    pid = 4700 + number if state == "running" else None
    return ServiceState(name, role, number, state, health, pid=pid, exit_code=code, client_address=address)


def _status(node: int, **overrides: Any) -> NodeStatus:
    status_fields = {
        "role": "follower",
        "term": 3,
        "leader": 1,
        "decided": 1042,
        "last": 1042,
        "written": 187_220,
        "queue": node,
        "healthy": True,
        **overrides,
    }
    return NodeStatus(f"cluster_sync_{node + 1}", node, "running", status_fields)


def _report(*verdicts: Verdict, notes: tuple[str, ...] = ()) -> Report:
    report = CheckedFile("shared_data/output.txt", 62_000, 1000, 412, 5, 0.125, verdicts, remarks=notes)
    return Report.of(report, judge_run(RunFacts(summarize_file(report), RunState(), may_be_custom=False)))


PASSED_VERDICTS = (
    Verdict("framing", Status.PASS, "every one of the 62,000 bytes belongs to a message or a separator"),
    Verdict("order", Status.PASS, "1,000 messages sorted inside their rounds"),
    Verdict("no-loss", Status.PASS, "1,000 acknowledged messages"),
    Verdict("one-writer", Status.PASS, "388 turns of 412 rounds, no two valid at the same time"),
    Verdict("agreement", Status.NOT_CHECKED, "", "the nodes' journals (--journals DIR)"),
)
FAILED_VERDICT = Verdict(
    "real-time",
    Status.FAIL,
    "1,000 messages with their histories",
    violations=3,
    counterexample=Counterexample(
        "line 8 was acknowledged 1,200 µs before line 5 was sent, but comes after it",
        (
            Place(5, "Container 2 \nMensagem: client 2 time: 368186 - message: a text that is long and needs another line"),
            Place(1, '{"event":"ok"}', "client_2.jsonl"),
        ),
        ({"ts": 1700000000.25, "node": 0, "event": "decided", "term": 1, "round": 3, "votes": {"0": 900, "1": 1200}},),
    ),
)
CHAOS_COUNTS = Counts(under_load=7, acked=12_345, invoked=12_350, leader_changes=3, turns_taken_over=2, restarts=4)
BENCH: dict[str, Any] = {
    "clients": 5,
    "in_flight": 1,
    "size": 16,
    "seconds": 10.0,
    "messages": 12_000,
    "rate": 1200.0,
    "acked": 12_005,
    "unknown": 3,
    "errors": {"closed": 2},
    "mean_us": 900,
    "p50_us": 850,
    "p90_us": 1500,
    "p99_us": 4000,
    "p999_us": 12_000,
    "max_us": 41_000,
    "histogram": [[850, 8000], [1500, 3000], [4100, 950], [41_000, 50]],
}
NEXT = "  votesync tail -f  watch the votes\n  votesync kill 4   break something"


PASSED_RUN = RunVerdict(by="verify", at="2026-11-24T03:31Z", conclusion=_report(*PASSED_VERDICTS).conclusion)


def _recorded_run(day: int, *, latest: bool) -> RunSummary:
    started = datetime(2026, 11, day, 3, 31, 7, tzinfo=UTC)
    path = Path(f"2026-11-{day}T03-31-07Z")
    missing = () if latest else ("the log of cluster_sync_3: no such file",)
    end = started + timedelta(minutes=5)
    run = Run(path, "lab", "local", 5, 5, started, end, end, False, 2939, 1204, missing=missing)
    return RunSummary(run, PASSED_RUN if latest else RunVerdict(), 4_200_000, latest)


def _who() -> CommandResult:
    holder = {"round": 41, "turn": 2, "writer": 0, "attempt": 1}
    leader_fields = {"role": "leader", "term": 3, "holder": holder, "waiting": [2, 1]}
    nodes = _status(0, queue=3), _status(1, queue=0, **leader_fields), _status(2, queue=1200)
    return build_who_result(build_snapshot("lab", nodes, RoundMeter(), 0.0))


def sample_comparison() -> Comparison:
    """Return a comparison of two implementations, one of which answers too early."""

    def played(scenario: str, **grades: Grade) -> ScenarioResult:
        story = Story("message 3 of client c1 was answered, but the file does not have it")
        by_promise = {name.replace("_", "-"): grade for name, grade in grades.items()}
        return ScenarioResult(
            scenario,
            1,
            tuple(
                PromiseGrade(
                    promise,
                    by_promise.get(promise, Grade.NOT_EXERCISED),
                    story if by_promise.get(promise) is Grade.BROKEN else None,
                )
                for promise in PROMISES
            ),
        )

    all_kept = {"answered": Grade.KEPT, "no_loss": Grade.KEPT}
    columns = (
        ContenderResult(
            Contender("votesync", None, "4 N a round"),
            Cost(500, 4.3, Distribution(500, 9430, 30_000, 32_500), 0.999, 0.02),
            (
                played("all-at-once", **all_kept),
                played("dead-node", minority=Grade.KEPT, **all_kept),
                ScenarioResult("loss", 1, ()),
            ),
        ),
        ContenderResult(
            Contender("naive", "python naive.py", "2 (N - 1)"),
            Cost(500, 8.0, Distribution(500, 845, 7000, 8120), 0.995, 0.4),
            (
                played("all-at-once", **all_kept),
                played("dead-node", no_loss=Grade.BROKEN),
                played("loss", answered=Grade.BROKEN),
            ),
        ),
    )
    return Comparison(5, 100, columns)


def sample_results() -> dict[str, Result]:
    """Return a sample result for each command, by the name of its snapshot."""
    nodes = tuple(_service("node", number) for number in range(3))
    clients = (_service("client", 0), _service("client", 1, "exited", 1))
    rule = {"kind": "delay", "from": [2], "to": [0, 1], "amount": 80, "jitter": 20, "left_ms": 12_000}
    outcome = FaultRecord(1, "delay 2 80 ± 20 ms", (2,), 10.0, 12.0, (1, 2))
    up_text = f"lab: 5 nodes and 5 clients on the local engine, led by node 0.\nNext:\n{NEXT}"
    steps = [
        Operation("create", "cluster_sync_1", "node", "not created yet"),
        Operation("start", "client_1", "client", "exited"),
    ]
    failed = _report(*PASSED_VERDICTS[:2], FAILED_VERDICT)
    return {
        "up": Said("up", up_text, {}),
        "up_dry_run": describe_plan("lab", "local", steps),
        "ps": ps.service_table("lab", "local", (*nodes, *clients)),
        "status": status.status_table(
            "lab",
            (
                _status(0),
                _status(1, role="leader", last=1050),
                _status(2, healthy=False, why="it hears no leader", faults=[{"kind": "cut", "from": [0], "to": [2]}]),
                NodeStatus("cluster_sync_4", 3, "exited", None, "not running"),
            ),
        ),
        "wait": wait.client_summary(
            [ServiceState(f"client_{number + 1}", "client", number, "exited", exit_code=number) for number in (0, 1)],
            {"client_2": "no majority for 60 s"},
        ),
        "send": describe_replies(
            (
                {"ok": True, "session": "2", "seq": 3, "round": 12, "offset": 4410},
                {"session": "2", "seq": 4, "error": "no majority"},
            )
        ),
        "who": _who(),
        "compare": sample_comparison(),
        "doctor": doctor.summarize_checks(
            (
                Check("python", True, "3.12.1"),
                Check("docker", False, "no daemon answers", "sudo systemctl start docker", needed=False),
            )
        ),
        "fault": FaultDone(
            "dup 50 % on every link",
            (0, 1, 2),
            {"cluster_sync_4": "not running."},
            ("Injected dup 50 % on every link for 30 s.", "Skipped node 3: not running."),
            30.0,
        ),
        "fault_list": CommandResult((fault_table([(0, rule), (1, rule)]),), []),
        "chaos": ChaosResult(
            7,
            60.0,
            (outcome,),
            CHAOS_COUNTS,
            failed.conclusion,
            failed.details,
            timeline_table(
                [TimelineRow(10.0, "chaos", "delay 2 80 ± 20 ms starts at 2"), TimelineRow(11.25, "node 0", "leads term 2")],
                9.5,
                [],
            ),
            PurePosixPath(".votesync/chaos/run-7"),
        ),
        "chaos_plan": CommandResult(
            ("Seed 7: 5 faults.", schedule_table(draw_chaos_plan(7, 4.0, 5, 5, ("kill", "delay", "skew")))), []
        ),
        "bench": build_bench_result("lab", 5, "turns", BENCH),
        "runs": run_listing(".votesync/runs", (_recorded_run(24, latest=False), _recorded_run(25, latest=True))),
        "runs_show": run_details(
            replace(_recorded_run(24, latest=False), verdict=PASSED_RUN),
            {"asked": {"nodes": 5, "faults": True}},
            ({"verb": "fault", "what": "cut 1 -> 3"},),
            (("output.txt", 303_561), ("votes/cluster_sync_1.log", 325_000)),
            "latest",
        ),
        "self_test": trial_table(
            "shared_data/output.txt",
            (
                DamageTrial(
                    "a message twice", ("no-duplicate",), ("session-order", "no-duplicate", "no-invention", "agreement"), 40
                ),
                DamageTrial("two rounds swapped", (), ()),
                DamageTrial("a torn message", ("framing",), ()),
            ),
        ),
        "verify": _report(*PASSED_VERDICTS, notes=("No vote logs: there is no Docker Engine.",)),
        "verify_fails": failed,
    }
