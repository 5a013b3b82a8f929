"""Plays one scenario on a cluster of its own, and gathers what the judge needs."""

import sys
import time
from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial
from threading import Event

from node_runtime.client.history import History, now_mono
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.grading.grade.card import ScenarioResult
from votesync_cli.grading.grade.client_group import ClientGroup
from votesync_cli.grading.grade.clients import JsonClient, TextClient, TrialClient
from votesync_cli.grading.grade.consensus import observe_dependence
from votesync_cli.grading.grade.contract_rules import judge_last_seq
from votesync_cli.grading.grade.exclusion import CALM_DELAY, explain_weak_contest, has_coarse_times
from votesync_cli.grading.grade.fault_log import FaultLog
from votesync_cli.grading.grade.judge import find_wrong_last_seq, judge_trial
from votesync_cli.grading.grade.promises import MINORITY
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.retry import retry_run
from votesync_cli.grading.grade.run_store import RunStore
from votesync_cli.grading.grade.scenarios import SCENARIOS, Phase, Scenario
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.split_brain import SplitSearch
from votesync_cli.grading.grade.steering import FUTILE, STEP_FAILED, CannotSteer, Steering
from votesync_cli.grading.grade.trial import PhaseOutcome, SplitWriting, Trial, TrialMessage, read_all_blocks
from votesync_cli.grading.grade.trial_cluster import REUSE_ADVICE, TrialCluster
from votesync_cli.grading.grade.waiting import Waiter, await_clients, create_stalling_waiter
from votesync_cli.sections.markers import is_marker_without_time

NO_ANSWER_WAIT = 1.0  # seconds that clients keep trying in a phase that requires no answers
HEAD_START = 3  # answers that the first client gets alone under an uneven load, so that its node's logical clock is ahead
COARSE_SECONDS = 6.0  # how long nodes compete at least if their times are coarse
IDLE_SECONDS = 0.5  # seconds without a message after which the links count as idle
IDLE_ATTEMPTS = 4
PORTS_NOTE = f"After a kill, the node's ports were blocked for a minute, so other seeds were skipped. {REUSE_ADVICE}"
ENTER_LEAVE_NOTE = 'ENTER and LEAVE count only if the Unix time follows: print(f"ENTER {time.time():.6f}").'
CONNECT_NOTE = "On this system, connect() succeeds across a partition. Use --engine docker if the nodes rely on its timeout."
JOINED_NOTE = "A node read two JSON messages at once. TCP allows that, and the links make it likelier: end each with a newline."


def create_client(
    setup: GradeSetup, trial_cluster: TrialCluster, reader: FileWatcher, number: int, failover_after: float | None
) -> TrialClient:
    """Create a client whose own node has its `number`, modulo the nodes; the others follow in the order of their numbers."""
    home = number % setup.nodes
    addresses = trial_cluster.addresses
    history = History(trial_cluster.output.parent / "history" / f"client_{number}.jsonl", f"c{number}")
    if setup.protocol == "text":
        return TextClient(home, addresses[home], history, reader)
    nodes = sorted(addresses, key=lambda node: (node < home, node))
    return JsonClient({node: addresses[node] for node in nodes}, history, reader, failover_after)


class TrialPlayer:
    """Plays a scenario once. Setting `stop` ends it early."""

    def __init__(self, setup: GradeSetup, name: str, seed: int, trial_cluster: TrialCluster, stop: Event) -> None:
        self._setup = setup
        self._scenario = SCENARIOS[name]
        self._seed = seed
        self._trial_cluster = trial_cluster
        self._stop = stop
        self._waiter = Waiter(trial_cluster.lag, stop)
        self._reader = FileWatcher(trial_cluster.output)
        self._log = FaultLog(trial_cluster)
        self._missed_step = ""  # why a script did not bring about the situation that it aims at
        self._awaited: list[PhaseOutcome] = []
        self._splits: list[SplitWriting] = []
        self._has_lone_writer = False
        failover_after = None if self._scenario.level == "calm" else setup.failover_after
        self._clients = {
            number: create_client(setup, trial_cluster, self._reader, number, failover_after)
            for number in range(setup.nodes * self._scenario.clients_per_node)
        }

    def play(self) -> Trial:
        """Play all phases, or up to the first in which an answer is missing.

        Raises: VotesyncError if a fault cannot be injected.
        """
        try:
            breach = await_clients(
                self._trial_cluster, self._setup, lambda node: self._clients[node].connect(self._stop), self._stop
            )
            if breach is not None:
                return Trial(
                    problem=breach.failure_report.what, hint=breach.failure_report.hint, outputs=self._trial_cluster.outputs()
                )
            for index, phase in enumerate(self._plan_phases()):
                has_start = index == 0 or any(words.startswith("start") for words in phase.faults)
                self._play_phase(phase, self._setup.timeout_after_start if has_start else self._setup.timeout)
                if self._stop.is_set() or (self._awaited and self._awaited[-1].late):
                    break
            else:  # the last writer of a round may still be about to close it
                self._waiter.wait_until(lambda: self._reader.read().endswith(SEPARATOR), self._setup.timeout / 5)
            outputs = self._trial_cluster.outputs()  # before the clients leave, which many nodes answer with a traceback
        finally:
            for client in self._clients.values():
                client.close()
        return replace(self._gather_evidence(), outputs=outputs)

    def _plan_phases(self) -> Iterator[Phase]:
        """Yield the phases. Whole seconds show only an overlap that lasts into the next second, so their contest is longer."""
        phases = self._scenario.phases_for(self._seed, self._setup)
        until = time.monotonic() + COARSE_SECONDS
        yield from phases
        if self._scenario.is_contest and has_coarse_times(self._trial_cluster.read_sections().sections):
            while time.monotonic() < until:
                yield phases[-1]

    def _gather_evidence(self) -> Trial:
        self._reader.check_prefix()
        self._trial_cluster.output.touch()  # if nothing was written, every acknowledged message counts as lost
        traffic = self._trial_cluster.read_traffic()
        messages = [message for client in self._clients.values() for message in client.messages]
        report = self._trial_cluster.cluster.check_rules()
        blocks = read_all_blocks(self._trial_cluster.output)
        printed = self._trial_cluster.read_sections()
        return Trial(
            messages=tuple(message for message in messages if message.attempts),
            faults=tuple(self._log.faults),
            no_effect=self._missed_step or self._log.explain_no_effect(traffic),
            hint="" if traffic is None else traffic.explain_waiting(),
            phase_outcomes=tuple(self._awaited),
            reader_violations=tuple(self._reader.violations),
            changes_seen=self._reader.changes_seen,
            report=report,
            blocks=blocks,
            sections=tuple(printed.sections),
            section_ambiguity=printed.obstacle,
            enter_words=self._trial_cluster.count_enter_words(),
            writes=tuple(self._trial_cluster.writes),
            splits=tuple(self._splits),
            has_lone_writer=self._has_lone_writer,
            link_delay=self._scenario.link_delay,
            is_contest=self._scenario.is_contest,
            nodes=self._setup.nodes,
            has_line_faults=traffic is not None and traffic.totals["line_faults"] > 0,
            wrong_last_seqs=tuple(wrong for client in self._clients.values() for wrong in client.wrong_last_seqs),
            peer_messages=self._trial_cluster.peer_messages(),
            protocol=self._setup.protocol,
        )

    def _play_phase(self, phase: Phase, timeout: float) -> None:
        for client in self._clients.values():
            client.reset_to_home_node()
        if phase.faults_first:
            if phase.behavior == "stay":
                self._await_idle_links()
            self._inject_faults(phase)
        waiter = create_stalling_waiter(self._trial_cluster, CALM_DELAY, self._stop) if phase.stalls else self._waiter
        group = ClientGroup(list(self._clients.values()), phase)
        try:
            if phase.has_faults and not phase.faults_first:  # inject under load; the seed decides after how many answers
                wanted = ((self._seed - 1) % 10 + 1) * len(self._clients)
                self._waiter.wait_until(lambda: group.answers >= wanted or group.is_done, timeout, lambda: group.answers)
                self._inject_faults(phase)
            timeout += self._log.measure_connect_delay()
            group.start_counting(self._log.victims)
            faults_applied = now_mono()
            self._await_client_group(group, phase, timeout, waiter)
        finally:
            late = group.stop()
        self._trial_cluster.note_cut_line()
        if phase.proves:
            if not late:
                waiter.wait_until(lambda: not self._unwritten(), timeout, lambda: len(self._unwritten()))
            keys = tuple((message.session, message.seq) for message in late or self._unwritten())
            count = group.answers + len(late)
            outcome = PhaseOutcome(phase.proves, count, now_mono(), timeout, keys, has_all_answers=not late)
            if phase.proves == MINORITY:
                victims = tuple(sorted(group.victims))
                outcome = replace(
                    outcome, victims=victims, have_others_written=self._have_others_written(victims, faults_applied)
                )
            self._awaited.append(outcome)
        self._reader.check_prefix()

    def _have_others_written(self, victims: Collection[int], since: int) -> bool:
        """Return whether the file has a message that was first sent after a moment, and acknowledged by none of the victims."""
        messages = [message for client in self._clients.values() for message in client.messages if message.answered is not None]
        new = [message for message in messages if message.began >= since and message.answerer not in victims]
        return len(self._reader.missing(new)) < len(new)

    def _await_client_group(self, group: ClientGroup, phase: Phase, timeout: float, waiter: Waiter) -> None:
        if phase.behavior == "stay":
            search = SplitSearch(self._trial_cluster, group, self._log, self._reader, self._setup.timeout, self._stop)
            if (split := search.run()) is not None:
                self._splits.append(split)
            self._has_lone_writer |= search.has_lone_writer()
            return
        if phase.behavior == "uneven":  # not for the whole timeout: some algorithms write only when every node has a message
            self._waiter.wait_until(lambda: group.answers >= HEAD_START, timeout / 5, lambda: group.answers)
            group.is_paused = False
        waiter.wait_until(lambda: group.is_done, timeout if phase.proves else NO_ANSWER_WAIT, lambda: group.answers)

    def _await_idle_links(self) -> None:
        """Wait until the nodes stop talking, or give up on those that always do.

        A partition that cuts off the release of a lock stops one side for good, and then the lock cannot split.
        """
        for _ in range(IDLE_ATTEMPTS):
            before = self._trial_cluster.peer_messages()
            if before is None or self._stop.wait(IDLE_SECONDS) or self._trial_cluster.peer_messages() == before:
                return

    def _unwritten(self) -> list[TrialMessage]:
        """Return the acknowledged messages that are not in the file."""
        excused = self._log.victims if self._setup.protocol == "text" else set()  # they may still hold a message
        answered = []
        for node, client in self._clients.items():
            if node not in excused:
                answered += [message for message in client.messages if message.answered is not None]
        return self._reader.missing(answered)

    def _inject_faults(self, phase: Phase) -> None:
        for words in phase.faults:
            if words.startswith("start"):  # only in phases that begin with their faults, so no client is running
                for client in self._clients.values():
                    client.close_ended_connections()
            self._log.inject(words)
        if phase.script and self._missed_step not in FUTILE:
            clients = {node: client for node, client in self._clients.items() if isinstance(client, JsonClient)}
            steering = Steering(self._setup, self._trial_cluster, self._log, clients, self._reader, self._stop)
            try:
                getattr(steering, phase.script)()
            except CannotSteer as error:
                is_passing = str(error) in FUTILE and self._log.faults  # an earlier script has found what this one lacks
                steering.missed_step = STEP_FAILED if is_passing else str(error)
            self._missed_step = self._missed_step or steering.missed_step


def play_scenario(setup: GradeSetup, name: str, seed: int, stop: Event, runs: RunStore | None = None) -> ScenarioResult:
    """Play a scenario with one seed, and judge it. If it breaks a promise, its run is recorded in `runs`.

    Raises: VotesyncError.
    """
    notes: list[str] = []
    play = partial(_play_once, setup, name, seed, stop, runs)
    played = retry_run(play, f"The run of {name} with seed {seed}", notes, lambda run: run.is_unsettled() and not stop.is_set())
    return replace(played, notes=(*notes, *played.notes))


def _play_once(setup: GradeSetup, name: str, seed: int, stop: Event, runs: RunStore | None) -> ScenarioResult:
    began = time.monotonic()
    trial_cluster = TrialCluster(setup, seed)
    try:
        trial = TrialPlayer(setup, name, seed, trial_cluster, stop).play()
        findings = judge_trial(trial)
        if any(finding.counterexample for finding in findings):  # only then is it worth reading the logs once more
            peer_log = trial_cluster.read_peer_log() if (trial.is_stuck or trial.sections) and not trial.problem else None
            findings = judge_trial(replace(trial, printed=trial_cluster.read_printed_lines(), peer_log=peer_log))
        wrong_last_seq = find_wrong_last_seq(trial)
        played = ScenarioResult(
            scenario=name,
            seed=seed,
            findings=findings,
            seconds=time.monotonic() - began,
            is_stuck=trial.is_stuck or trial.no_effect in FUTILE or trial_cluster.has_waited_for_ports,
            messages=len(trial.messages),
            peer_messages=trial.peer_messages,
            needs_network=any(split.has_stopped for split in trial.splits),
            breaches=() if wrong_last_seq is None else (judge_last_seq(wrong_last_seq).failure_report,),
            notes=_notes(trial, trial_cluster, SCENARIOS[name]),
            no_effect=trial.no_effect,
            has_faults=bool(trial.faults),
            has_line_faults=trial.has_line_faults,
            dependence=observe_dependence(trial),
        )
        if runs is not None and played.broken and not stop.is_set():
            return replace(played, run=runs.record(trial_cluster.cluster, trial.report, played.broken, trial.origin))
        return played
    finally:
        trial_cluster.cluster.close(keep=False)


def _notes(trial: Trial, trial_cluster: TrialCluster, scenario: Scenario) -> tuple[str, ...]:
    notes = [PORTS_NOTE] if trial_cluster.has_waited_for_ports else []
    traffic = trial_cluster.read_traffic() if trial.peer_messages else None
    if traffic is not None and (difference := traffic.name_address_difference(is_local=trial_cluster.cluster.is_local)):
        notes.append(difference)
    has_cut = any(fault.command in ("partition", "cut") for fault in trial.faults)
    if has_cut and trial.peer_messages and trial_cluster.cluster.is_local and sys.platform != "linux":
        notes.append(CONNECT_NOTE)
    lines = [line for output in trial.outputs.values() for line in output.lines]
    if any("JSONDecodeError: Extra data" in line for line in lines):
        notes.append(JOINED_NOTE)
    if not trial.sections and any(map(is_marker_without_time, lines)):
        notes.append(ENTER_LEAVE_NOTE)
    if any(phase.stalls for phase in scenario.phases) and (note := explain_weak_contest(trial, sys.platform)):
        notes.append(note)
    return tuple(notes)
