"""Injects planned faults into a live cluster, and always undoes them: heals links, unpauses and restarts nodes."""

import json
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from node_runtime.client.history import now_mono
from node_runtime.protocol.fault_kinds import FAULT_KINDS
from node_runtime.protocol.faults import FaultRule
from votesync_cli.chaos.evaluation import STOP_GRACE_S, has_histories
from votesync_cli.chaos.inject import add_identity, nodes_with_role, send_to_all_nodes
from votesync_cli.chaos.news import ChaosNews
from votesync_cli.chaos.plan import TARGET_ROLES, PlannedFault, fault_requests, schedule_table, select_targets, starts_and_ends
from votesync_cli.chaos.results import FaultRecord
from votesync_cli.chaos.shortage import MIN_MESSAGES, Gap, find_missing_load
from votesync_cli.cluster.deploy.fates import Entry, Fate, awaits_first_restart, judge_lives
from votesync_cli.cluster.engines.any_engine import fetch_files
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.engines.polling import poll_for, query_in_parallel
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, write_file
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import Interrupted, VotesyncError
from votesync_cli.evidence.reading.file_growth import FileGrowth
from votesync_cli.evidence.reading.observing import record_facts
from votesync_cli.evidence.reading.stall import IDLE_SECONDS, STALL_SECONDS
from votesync_cli.evidence.runs import recorder
from votesync_cli.evidence.runs.lives import record_ending, record_lives
from votesync_cli.evidence.votelog.clocks import measure_zero
from votesync_cli.evidence.votelog.stream import HOLD_BACK_SECONDS
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, print_warning, show_status_line
from votesync_cli.result import PagePart
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.system import treat_termination_as_interrupt
from votesync_cli.verify.finding import Code, Findings, on_run
from votesync_cli.verify.result.run_facts import FileFacts
from votesync_cli.verify.result.stored_facts import ChaosFacts, Ending
from votesync_cli.verify.rules.check import Evidence

_CHECK_INTERVAL_S = 3.0  # between two checks for services that have ended
_POLL_S = 0.1  # between two looks at the effects of the faults
_LOOP_RESTARTS = 3
_UNDO_TIMEOUT_S = 10.0  # how long the end of a run keeps trying to restart nodes


def choose_wait_seconds(limit: float, *, quiet_seconds: float) -> float:
    """Return how long to wait for a round after the last fault, if the file has been unchanged for `quiet_seconds`."""
    if quiet_seconds <= STALL_SECONDS:
        return limit
    return min(limit, max(STALL_SECONDS, IDLE_SECONDS - quiet_seconds))  # `verify` shows no shorter stall


def list_known_clients(clients: Sequence[Service]) -> list[str]:
    """Return the services that the user has declared as clients, or has named so. Any other may be a monitor."""
    return [client.name for client in clients if not client.has_assumed_role or "client" in client.name.lower()]


def list_lagging_clients(before: Mapping[str, int], since: Mapping[str, int], running: int) -> list[str]:
    """Return the clients that are behind another one and have no message since the last fault, if one of them still runs."""
    if len(since) >= running:
        return []
    return sorted(name for name, count in before.items() if name and name not in since and count < max(before.values()))


def write_json_lines(path: Path, rows: Sequence[dict[str, Any]]) -> None:
    """Write a file of a run's record."""
    write_file(path, "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows))


class ActiveFault(NamedTuple):
    """The targets of a fault, and when it began: in Unix seconds and in microseconds of the monotonic clock."""

    targets: tuple[Service, ...]
    begun: float
    begun_mono: int
    title: str = ""  # empty until it is injected


@dataclass(slots=True)
class ChaosRun:
    """A run that follows its `plan` for so many `seconds`. `outcomes` grows as faults end.

    Its steps are `describe_plan`, `record_schedule` around `execute`, `wait_for_round`, `gather_facts` and `list_findings`.
    `lost_nodes` are down although this run has not taken them down, and only the check says what that means. `start_errors`
    has the services that it stopped and the engine could not start again, which is not the cluster's fault.
    """

    stop_grace: ClassVar[float] = STOP_GRACE_S
    may_repeat_clients: ClassVar[bool] = True  # if all have finished before the first fault
    engine: Engine
    project: ComposeProject
    plan: Sequence[PlannedFault]
    record: Path  # the directory for its schedule, its faults and its verdict
    seconds: float = 0.0
    is_brief: bool = False  # a terminal shows only the latest fault
    expected: int = 0  # the number of `--messages`
    news: ChaosNews | None = None  # for a terminal
    started_at: float = 0.0  # the Unix time from which the schedule counts
    is_healed: bool = False  # `undo` has ended every fault
    have_clients_ended: bool = False
    have_nodes_ended: bool = False
    has_restarted_nodes: bool = False
    has_repeated_clients: bool = False  # it has started clients without histories again, since all had finished before it
    growth: FileGrowth = field(init=False)
    outcomes: list[FaultRecord] = field(default_factory=list)
    lost_nodes: set[str] = field(default_factory=set)
    start_errors: dict[str, str] = field(default_factory=dict)
    _started: set[str] = field(default_factory=set)  # the services whose new lives are not recorded yet
    _earlier_entries: int = 0
    _running_clients: set[str] = field(default_factory=set)
    _pids: dict[str, int | None] = field(default_factory=dict)  # by service
    _lagging_clients: Sequence[str] = ()
    _down: dict[str, str] = field(default_factory=dict)  # by service: "start" or "unpause", which restores it
    _active: dict[int, ActiveFault] = field(default_factory=dict)  # by number
    clock_zero: int = field(default_factory=lambda: measure_zero(time.time(), now_mono()))

    def __post_init__(self) -> None:
        self.growth = FileGrowth(self.project.output, self.read_time())
        self._earlier_entries = self.growth.entries

    @property
    def nodes(self) -> Sequence[Service]:
        """The nodes that the indexes in the plan refer to."""
        return self.project.nodes

    @property
    def only_pauses(self) -> bool:
        """Whether every planned fault is a pause."""
        return all(fault.kind == "pause" for fault in self.plan)

    @property
    def injected(self) -> list[FaultRecord]:
        """The faults that have ended, without those that were skipped."""
        return [outcome for outcome in self.outcomes if not outcome.skipped]

    @property
    def noun(self) -> str:
        """The word for one of its faults."""
        return "pause" if self.only_pauses else "fault"

    @property
    def has_histories(self) -> bool:
        """Whether the clients' histories show the load."""
        return has_histories(self.project)

    @property
    def controls_clients(self) -> bool:
        """Whether this run starts each client again that ends, and stops the clients before it checks the file.

        A client without a history counts from its first message again, and a correct node may not survive that, or a stop.
        """
        return self.project.node_kind.is_built_in or not self.only_pauses or self.has_histories

    def stops_clients(self, ending: Ending) -> bool:
        """Return whether the run ends by stopping the clients.

        They keep running after a stall or a crash, so that `verify` can show their connections.
        """
        return self.controls_clients or ending not in ("finished", "stalled", "crashed")

    def read_time(self) -> float:
        """Return the Unix time as if nobody had set the clock since this run was created."""
        return (self.clock_zero + now_mono()) / 1e6

    def repeat_clients(self, names: Sequence[str]) -> None:
        """Start clients again that had finished before this run."""
        self.has_repeated_clients = True
        query_in_parallel(names, partial(self._restore, action="start"))

    def describe_plan(self, seed: int) -> Iterator[PagePart]:
        """Yield what is printed before the first fault."""
        if self.is_brief:
            yield self._summarize_plan(seed)
            return
        yield f"Seed {seed}: {len(self.plan)} faults in {self.seconds:g} s, recorded in {self.record}."
        if self.news is None:
            yield schedule_table(self.plan)

    @contextmanager
    def record_schedule(self) -> Iterator[None]:
        """Record the schedule of the faults that are injected inside the `with` block."""
        self._save_schedule()
        yield

    def execute(self) -> None:
        """Inject all faults at their times. All are undone even after Ctrl-C, a `timeout` or a closed terminal.

        Raises: Interrupted after one of these, VotesyncError.
        """
        with treat_termination_as_interrupt():
            try:
                with suppress(KeyboardInterrupt):
                    self._inject_all()
                    return
            finally:
                self.undo()
                self._print_last_news()
                show_status_line("")
        state = "the faults are healed" if self.is_healed else "not all faults are healed"
        if self._down:
            state = f"{', '.join(self._down)} could not be resumed"
        hint = f"Run {format_command('verify')} to check what it wrote."
        raise Interrupted(f"Interrupted: {state}, and the cluster keeps running.", hint)

    def wait_for_rest(self) -> None:
        """After the faults, wait for the `expected` messages for as long as the file grows."""
        for _ in poll_for(math.inf, 5 * _POLL_S):
            fetch_files(self.engine, self.project)
            self.print_news()
            self.check_services()
            quiet_since = max([self.growth.times[-1], *(fault.ended for fault in self.outcomes)])
            is_over = self.have_clients_ended or self.lost_nodes or self.read_time() > quiet_since + IDLE_SECONDS
            if is_over or self.growth.entries - self._earlier_entries > self.expected:
                return

    def wait_for_round(self, limit: float) -> Ending:
        """After the faults, wait up to `limit` seconds until each client is served and a round ends, or the run is over."""
        healed_at = self.read_time()
        healed_size = self.growth.sizes[-1]
        before = self.growth.count_by_client(0, healed_size)
        known_clients = list_known_clients(self.project.repeatable_clients)
        for _ in poll_for(choose_wait_seconds(limit, quiet_seconds=healed_at - self.growth.times[-1])):
            fetch_files(self.engine, self.project)
            self.growth.measure_size(self.read_time())
            self.check_services()
            if self.lost_nodes:
                return "crashed"
            since = self.growth.count_by_client(healed_size, self.growth.sizes[-1])
            senders = self._running_clients.intersection(known_clients or self._running_clients)
            self._lagging_clients = list_lagging_clients(before, since, len(senders))
            if self.have_clients_ended:  # the nodes may still have messages, if the clients wait for no answers
                if self.read_time() > max(healed_at, self.growth.times[-1]) + STALL_SECONDS:
                    return "finished"
            elif self.growth.has_ended_round(healed_at) and not self._lagging_clients:
                return "writing"
        if self.growth.has_ended_round(healed_at):
            return "writing"
        if self.have_clients_ended:
            return "finished"
        is_growing = self.growth.times[-1] > max(healed_at + STALL_SECONDS, self.read_time() - STALL_SECONDS)
        return "writing without rounds" if is_growing else "stalled"

    def gather_facts(self, ending: Ending, under_load: int) -> ChaosFacts:
        """Return what this run has done. Histories show that so many faults were `under_load`; otherwise the file does."""
        facts = ChaosFacts(ending, self.noun, under_load, began_at=self.growth.times[0], controls_clients=self.controls_clients)
        if self.has_histories:
            return facts
        tested = self._count_tested_faults()
        return replace(
            facts,
            tested=tested,
            untested=len(self.injected) - tested,
            last_write=max(0.0, self.growth.times[-1] - self.started_at),
            clients=len(self.project.repeatable_clients),
            known_clients=len(list_known_clients(self.project.repeatable_clients)),
            lagging_clients=tuple(self._lagging_clients),
            has_repeated_clients=self.has_repeated_clients,
        )

    def list_findings(self, facts: ChaosFacts, file: FileFacts, evidence: Evidence) -> Findings:
        """Yield what only this kind of run can tell."""
        if not self._may_hang(facts, file) and (gap := self._find_missing_load(facts, file, MIN_MESSAGES)):
            yield on_run(Code.TOO_LITTLE_LOAD, gap.fact, advice=gap.remedy)

    def count_written(self, file: FileFacts) -> int:
        """Return how many messages were written since this run began."""
        return max(0, file.messages - self.growth.count_by_client(0, self.growth.sizes[0]).total())

    def _may_hang(self, facts: ChaosFacts, file: FileFacts) -> bool:
        """Return whether the file has stopped under the faults, and may not be whole. More load would not help then."""
        may_be_whole = self.expected or file.has_own_format or (self.project.declared_file and not self.project.clients)
        return bool(facts.tested and (facts.ending == "stalled" or facts.lagging_clients) and not may_be_whole)

    def _find_missing_load(self, facts: ChaosFacts, file: FileFacts, minimum: int) -> Gap | None:
        if self.has_histories:
            return None
        earlier = self.growth.count_by_client(0, self.growth.sizes[0])
        by_client = [max(0, count - earlier[name]) for name, count in file.by_client.items()]
        return find_missing_load(facts, file, self.count_written(file), by_client, minimum)

    def _summarize_plan(self, seed: int) -> str:
        return f"Testing the nodes with {self.noun}s for up to {self.seconds:g} s (seed {seed})."

    def _save_schedule(self) -> None:
        write_json_lines(self.record / "schedule.jsonl", list(map(asdict, self.plan)))
        recorder.record_chaos(self.project, self.record)

    def _count_tested_faults(self) -> int:
        """Return after how many faults the file has grown."""
        return sum(fault.ended < self.growth.times[-1] for fault in self.injected)

    def _print_last_news(self) -> None:
        """Print all that has happened until the faults were healed. The lines of the logs take a moment to arrive."""
        if self.news is not None:
            for _ in poll_for(HOLD_BACK_SECONDS, _POLL_S):
                self.print_news()
            self.print_news(is_last=True)

    def print_news(self, *, is_last: bool = False) -> None:
        """Look at the file. On a terminal, print what the faults have done since the last call."""
        self.growth.measure_size(self.read_time())
        if self.news is not None:
            self.news.update({*self._down, *self.lost_nodes}, is_last=is_last)

    def _inject_all(self) -> None:
        self.check_services()  # restarting the clients can take seconds, which are no part of the schedule
        start = checked_at = time.monotonic()
        self.started_at = self.read_time()
        if self.news is not None:
            self.news.started_at = self.started_at
        for offset, is_start, fault in starts_and_ends(self.plan):
            while (remaining := start + offset - time.monotonic()) > 0:
                time.sleep(min(remaining, _POLL_S))
                self.print_news()
                if remaining > 0.5 and time.monotonic() - checked_at > _CHECK_INTERVAL_S:
                    self.check_services()
                    checked_at = time.monotonic()
            if self.have_clients_ended:
                break
            if is_start:
                self._begin(fault)
            else:
                self._end(fault)
            self.print_news()  # a run that is behind its schedule never waits
        self.check_services()

    def undo(self) -> None:
        """Heal all links, unpause and restart what this run stopped; report what cannot be undone."""
        for _ in poll_for(_UNDO_TIMEOUT_S, 0.5):
            for name, action in list(self._down.items()):
                self._restore(name, action)
            if not self._down:
                break
        for name, action in self._down.items():
            if action == "unpause":
                print_warning(f"{name} is still paused. Run {format_command(f'unpause {name}')}.")
        for number in list(self._active):
            self._record_end(number)
        with suppress_and_log(VotesyncError):  # the heal reports an engine that does not answer
            self.check_services(restarts_clients=False)
        try:
            send_to_all_nodes(self.engine, self.project, [{"op": "heal"}])
            self.is_healed = not self._down
        except VotesyncError as error:
            print_progress(f"Some faults could not be healed: {error.message} Run {format_command('fault heal')}.")

    # --- one fault ---

    def _begin(self, fault: PlannedFault) -> None:
        try:
            targets = self._choose_targets(fault)
            if not targets:
                if fault.target in TARGET_ROLES:
                    self._skip(fault, f"there is no {fault.target} right now")
                else:
                    self._skip(fault, "the target is already down")
                return
            self._active[fault.number] = ActiveFault(targets, self.read_time(), now_mono())
            title = self._inject(fault, targets)
        except VotesyncError as error:
            self._active.pop(fault.number, None)
            self._skip(fault, error.message)
            return
        self._active[fault.number] = self._active[fault.number]._replace(title=title)
        self._print_fault(self._active[fault.number].begun, f"{title}, for {fault.lasts:g} s")

    def print_step(self, line: str) -> None:
        """Print a line of progress, which a brief run shows only until the next one."""
        if self.is_brief:
            show_status_line(line)
        else:
            print_progress(line)

    def _print_fault(self, begun: float, text: str) -> None:
        if self.news is None:
            self.print_step(f"{begun - self.started_at:7.2f} s  {text}")
        else:
            self.news.held.append((begun, text))

    def _choose_targets(self, fault: PlannedFault) -> tuple[Service, ...]:
        """Return the services that a fault affects, without those that this run has already taken down."""
        services = self.nodes
        roles: dict[str, int] = {}
        if fault.kind == "client":
            services = self.project.repeatable_clients
        elif fault.target in TARGET_ROLES:
            matching = nodes_with_role(fault.target, query_node_statuses(self.engine, self.project, 2.0))
            roles = {fault.target: matching[0]} if matching else {}
        targets = (services[index] for index in select_targets(fault, roles, len(services)))
        return tuple(service for service in targets if service.name not in self._down)

    def _inject(self, fault: PlannedFault, targets: Sequence[Service]) -> str:
        """Inject a fault into all targets at the same time, and return the name by which all displays show it.

        Raises: VotesyncError if that failed for all of them.
        """
        engine = self.engine
        project = self.project
        if fault.kind in FAULT_KINDS:
            target_ids = [service.id for service in targets]
            node_ids = [node.id for node in project.nodes]
            requests = add_identity(fault.kind, fault_requests(fault, target_ids, node_ids))
            send_to_all_nodes(engine, project, requests)
            return FaultRule.parse(requests[0]).title
        actions: dict[str, Callable[..., None]] = {"pause": engine.pause, "stop": partial(engine.stop, timeout=5.0)}
        take_down = actions.get(fault.kind, engine.kill)
        names = [service.name for service in targets]
        if fault.kind != "pause":  # the start that follows would hide an earlier exit
            observed = self.check_services(restarts_clients=False)
            failed = [each for each in observed if each.service in self.lost_nodes or (each.role == "node" and each.restarts)]
            record_facts(engine, project, failed, is_partial=True)
            record_ending(project, observed, names)
        # Noted first, because a service may be down even if the engine reports an error.
        self._down |= dict.fromkeys(names, "unpause" if fault.kind == "pause" else "start")
        stopped, errors = query_in_parallel(names, partial(take_down, project))
        if not stopped:
            raise errors[names[0]]
        action = "kill" if fault.kind == "client" else fault.kind
        return f"{action} {', '.join(service.display_name for service in targets)}"

    def _end(self, fault: PlannedFault) -> None:
        if fault.number not in self._active:
            return
        if fault.kind not in FAULT_KINDS:
            targets = self._active[fault.number].targets
            down = [service.name for service in targets if service.name in self._down]
            query_in_parallel(down, lambda name: self._restore(name, self._down[name]))
        self._record_end(fault.number)

    def _restore(self, name: str, action: str) -> None:
        try:
            if action == "unpause":
                self.engine.unpause(self.project, name)
            else:
                self.engine.start(self.project, name)
                self._started.add(name)
        except VotesyncError as error:
            if action != "unpause" or self._may_be_paused(name):
                if self.start_errors.get(name) != error.message:
                    self.print_step(f"{name} could not be {'unpaused' if action == 'unpause' else 'started'}: {error.message}")
                self.start_errors[name] = error.message
                return  # it stays on the list, for the next attempt
        self.start_errors.pop(name, None)
        self._down.pop(name, None)

    def _may_be_paused(self, name: str) -> bool:
        """Return False if an unpause has only failed because the service was not paused."""
        with suppress_and_log(VotesyncError):
            return any(each.service == name and each.state == "paused" for each in self.engine.observe(self.project))
        return True

    def _record_end(self, number: int) -> None:
        targets, begun, mono, title = self._active.pop(number)
        nodes = tuple(service.id for service in targets)
        text = self.plan[number - 1].text
        self._record(FaultRecord(number, text, nodes, begun, self.read_time(), (mono, now_mono()), title=title))

    def _skip(self, fault: PlannedFault, reason: str) -> None:
        """Record that a fault was left out."""
        now = self.read_time()
        mono = now_mono()
        self._print_fault(now, f"{fault.text} skipped: {reason}")
        self._record(FaultRecord(fault.number, fault.text, (), now, now, (mono, mono), reason))

    def _record(self, outcome: FaultRecord) -> None:
        self.outcomes.append(outcome)
        log = self.record / "deeds.jsonl"
        with log.open("a", encoding="utf-8") as stream:
            stream.write(json.dumps(outcome.to_json(), ensure_ascii=False) + "\n")
        chown_to_invoking_user(log)

    def check_services(self, *, restarts_clients: bool = True) -> Sequence[ServiceState]:
        """Record and return the services, note which have ended, and start the clients again that this run controls."""
        observed = self.engine.observe(self.project)
        # Other services were added by an `up` during the run, and another `up` may remove them.
        planned = {service.name for service in (*self.project.nodes, *self.project.repeatable_clients)}
        services = [each for each in observed if each.service in planned]
        self._pids = {name: pid for each in services for name, pid in each.replica_pids or [(each.service, each.pid)]}
        clients = {each.service for each in services if each.role == "client"}
        ended = {each.service for each in services if each.state in EXITED_STATES}
        is_controlled = self.controls_clients
        replaced = (clients & ended).difference(self._down) if is_controlled else set()
        record_lives(self.project, observed, started=self._started, ending=replaced)
        self._started = set()
        self._running_clients = clients - ended
        self.have_nodes_ended = not is_controlled and ended.issuperset(node.name for node in self.project.nodes)
        self.have_clients_ended = not (is_controlled or self._running_clients) if clients else self.have_nodes_ended
        self._note_lost_nodes(services)
        for name in sorted(replaced) if restarts_clients else ():
            self._restore(name, "start")
        return observed

    def _note_lost_nodes(self, services: Sequence[ServiceState]) -> None:
        """A node of the user's may finish after its last round. One restart may be part of its start, but a loop is not."""
        lives = judge_lives((Entry("see", each) for each in services if each.role == "node"), self.project.node_kind)
        fates = (Fate.RUNNING, Fate.RESTARTED) if self.controls_clients else (Fate.RUNNING, Fate.RESTARTED, Fate.FINISHED)
        working = {life.service.service for life in lives if life.fate in fates and life.service.restarts < _LOOP_RESTARTS}
        if not self.project.node_kind.is_built_in:
            working |= {each.service for each in services if awaits_first_restart(each)}
        self.has_restarted_nodes = any(life.service.restarts for life in lives)
        lost = {node.name for node in self.project.nodes}.difference(working, self._down)
        for name in sorted(lost - self.lost_nodes):
            self.print_step(f"{name} is down, although this test has not taken it down!")
        self.lost_nodes = lost
