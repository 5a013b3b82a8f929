"""Injects planned faults into a live cluster, and always undoes them: heals links, unpauses and restarts nodes."""

from __future__ import annotations

import contextlib
import json
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from node_runtime import platform
from node_runtime.client.history import now_mono
from votesync_cli.chaos.fault_words import FAULT_KINDS
from votesync_cli.chaos.inject import ask_each, having
from votesync_cli.chaos.plan import TARGET_ROLES, PlannedFault, requests, starts_and_ends, victims
from votesync_cli.chaos.results import Outcome
from votesync_cli.engines.base import ENDED, Engine
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.engines.polling import each, ticks
from votesync_cli.errors import Interrupted, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project.project_files import give
from votesync_cli.project.services import ComposeProject, Service

_LOOK_EVERY = 3.0  # seconds between two checks for services that have ended
_PERSIST = 10.0  # seconds for which restarting nodes is retried in the end


@dataclass(slots=True)
class ChaosRun:
    """One run. `outcomes` grows as faults end.

    `ended_alone` names nodes that ended although this run had not stopped them, `not_started` those that it had stopped and the
    engine could not start again, which says nothing about the cluster.
    """

    engine: Engine
    project: ComposeProject
    plan: Sequence[PlannedFault]
    journal: Path
    outcomes: list[Outcome] = field(default_factory=list)
    ended_alone: dict[str, str] = field(default_factory=dict)
    not_started: dict[str, str] = field(default_factory=dict)
    _down: dict[str, str] = field(default_factory=dict)  # service -> the verb that brings it back
    _active: dict[int, tuple[tuple[Service, ...], float, int]] = field(default_factory=dict)  # its targets, and when it began

    def carry_out(self) -> None:
        """Inject all faults at their times. All are undone even after Ctrl-C, a `timeout` or a closed terminal.

        Raises: Interrupted after one of these, VotesyncError.
        """
        with _terminated_like_ctrl_c():
            try:
                self._inject_all()
            except KeyboardInterrupt:
                message = "Interrupted: the faults are healed, and the cluster keeps running."
                raise Interrupted(message, "Run `votesync verify` to check what it wrote.") from None
            finally:
                self.undo()

    def _inject_all(self) -> None:
        start = looked = time.monotonic()
        self._look()
        for at, begins, fault in starts_and_ends(self.plan):
            while (left := start + at - time.monotonic()) > 0:
                time.sleep(min(left, 0.5))
                if left > 0.5 and time.monotonic() - looked > _LOOK_EVERY:
                    self._look()
                    looked = time.monotonic()
            (self._begin if begins else self._end)(fault)
        self._look()

    def undo(self) -> None:
        """Heal all links, unpause and restart what this run stopped; report what cannot be undone."""
        for _ in ticks(_PERSIST, 0.5):
            for name, verb in list(self._down.items()):
                self._bring_back(name, verb)
            if not self._down:
                break
        for number in list(self._active):
            self._close(number)
        try:
            ask_each(self.engine, self.project, [{"op": "heal"}])
        except VotesyncError as error:
            say(f"Some faults could not be healed: {error.message} Run `votesync fault heal`.")

    # --- one fault ---

    def _begin(self, fault: PlannedFault) -> None:
        try:
            targets = self._choose(fault)
            if not targets:
                why = f"there is no {fault.target} right now" if fault.target in TARGET_ROLES else "the target is already down"
                self._skip(fault, why)
                return
            self._active[fault.number] = targets, time.time(), now_mono()
            self._inject(fault, targets)
        except VotesyncError as error:
            self._active.pop(fault.number, None)
            self._skip(fault, error.message)
            return
        say(f"{fault.at:7.2f} s  {fault.text} -> {', '.join(service.title for service in targets)}, for {fault.lasts:g} s")

    def _choose(self, fault: PlannedFault) -> tuple[Service, ...]:
        services, roles = self.project.nodes, dict[str, int]()
        if fault.kind == "client":
            services = self.project.clients
        elif fault.target in TARGET_ROLES:
            holders = having(fault.target, ask_nodes(self.engine, self.project, 2.0))
            roles = {fault.target: holders[0]} if holders else {}
        targets = (services[place] for place in victims(fault, roles, len(services)))
        return tuple(service for service in targets if service.name not in self._down)

    def _inject(self, fault: PlannedFault, targets: Sequence[Service]) -> None:
        """Hit all targets at the same time. Raises: VotesyncError where none of them could be hit."""
        engine, project = self.engine, self.project
        if fault.kind in FAULT_KINDS:
            ask_each(engine, project, requests(fault, [service.id for service in targets], [node.id for node in project.nodes]))
            return
        ways: dict[str, Callable[..., None]] = {"pause": engine.pause, "stop": partial(engine.stop, timeout=5.0)}
        names = [service.name for service in targets]
        self._down |= dict.fromkeys(names, "unpause" if fault.kind == "pause" else "start")  # even where stopping seems to fail
        stopped, errors = each(names, partial(ways.get(fault.kind, engine.kill), project))
        if not stopped:
            raise errors[names[0]]

    def _end(self, fault: PlannedFault) -> None:
        if fault.number not in self._active:
            return
        if fault.kind not in FAULT_KINDS:
            targets, _, _ = self._active[fault.number]
            down = [service.name for service in targets if service.name in self._down]
            each(down, lambda name: self._bring_back(name, self._down[name]))
        self._close(fault.number)

    def _bring_back(self, name: str, verb: str) -> None:
        try:
            (self.engine.unpause if verb == "unpause" else self.engine.start)(self.project, name)
        except VotesyncError as error:
            if verb != "unpause":
                if self.not_started.get(name) != error.message:
                    say(f"{name} could not be started: {error.message}")
                self.not_started[name] = error.message
                return  # it stays on the list, for the next attempt
        self.not_started.pop(name, None)
        self._down.pop(name, None)

    def _close(self, number: int) -> None:
        targets, begun, mono = self._active.pop(number)
        nodes = tuple(service.id for service in targets)
        self._note(Outcome(number, self.plan[number - 1].text, nodes, begun, time.time(), (mono, now_mono())))

    def _skip(self, fault: PlannedFault, why: str) -> None:
        now, mono = time.time(), now_mono()
        say(f"{fault.at:7.2f} s  {fault.text} skipped: {why}")
        self._note(Outcome(fault.number, fault.text, (), now, now, (mono, mono), why))

    def _note(self, outcome: Outcome) -> None:
        self.outcomes.append(outcome)
        with self.journal.open("a", encoding="utf-8") as stream:
            stream.write(json.dumps(outcome.to_json(), ensure_ascii=False) + "\n")
        give(self.journal)

    def _look(self) -> None:
        """Restart clients that have finished or died; record nodes that exited unexpectedly."""
        planned = {service.name for service in self.project.services}  # others came with an `up` meanwhile, and may go with one
        for observed in self.engine.observe(self.project):
            if observed.state not in ENDED or observed.service in self._down or observed.service not in planned:
                continue
            if observed.role == "node" and observed.service not in self.ended_alone:
                code = "" if observed.exit_code is None else f" with exit code {observed.exit_code}"
                self.ended_alone[observed.service] = f"{observed.service} exited unexpectedly{code}"
                say(f"{self.ended_alone[observed.service]}!")
            elif observed.role == "client":
                self._bring_back(observed.service, "start")


@contextlib.contextmanager
def _terminated_like_ctrl_c() -> Iterator[None]:
    """Let SIGTERM and SIGHUP raise KeyboardInterrupt, except where they are ignored, as under `nohup`."""
    taken = [number for number in platform.ENDINGS if signal.getsignal(number) == signal.SIG_DFL]
    for number in taken:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in taken:
            signal.signal(number, signal.SIG_DFL)
