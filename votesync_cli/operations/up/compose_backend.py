"""Starts a hand-written project. Compose builds, and decides what to stop, recreate and start; votesync waits and records.

The nodes come first, and the clients once the nodes are ready. A dry run of Compose tells beforehand whether nodes will be
replaced, because their run has to be recorded while their containers exist. What `up` reports, and what a rollback undoes,
is the difference between the containers before and after.
"""

import contextlib
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace

from votesync_cli.cluster.deploy.composed_steps import expect_steps, list_changes
from votesync_cli.cluster.deploy.exits import ServiceExited, check_services, explain_timeout
from votesync_cli.cluster.deploy.failures import QUOTED_LINES
from votesync_cli.cluster.deploy.monitor import StartMonitor
from votesync_cli.cluster.deploy.plan import Operation, effective_operations
from votesync_cli.cluster.deploy.rollout import change_state
from votesync_cli.cluster.deploy.stopping import stop_dependencies, try_to_stop
from votesync_cli.cluster.engines.base import ACTIVE_STATES, ServiceState
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, TimedOut, VotesyncError
from votesync_cli.evidence.runs import recorder
from votesync_cli.evidence.runs.activity import observe_activity
from votesync_cli.operations.saving import create_service_files
from votesync_cli.operations.sidecars import warn_of_sidecars
from votesync_cli.operations.up.backend import Backend, UpOptions
from votesync_cli.output.advice import advise_fresh_start, format_command, format_compose_command, format_retry, quote_word
from votesync_cli.output.progress import print_note, print_progress, report_activity
from votesync_cli.result import format_quote
from votesync_cli.support.debug_log import log_suppressed_error
lazy from votesync_cli.cluster.engines.docker.compose_tool import ComposeTool

_OVERTIME = 10.0  # seconds after --timeout in which Compose may finish what it has begun


def describe_outdated_job(name: str) -> str:
    """Return the sentences that name a job which `up` leaves out."""
    return f"The job {name} was edited or has no container. It is not run beside running nodes, whose file it might change."


def describe_outdated_service(name: str) -> str:
    """Return the sentences that name another dependency, such as a database, which `up` does not recreate."""
    command = format_compose_command(f"up -d --no-deps {quote_word(name)}")
    return f"The service {name} was edited, but keeps its old container. To apply the edit, run {command}."


class ComposeBackend(Backend):
    """The steps of `up`, if Compose decides what to recreate."""

    plans_on_prepared_engine = True  # its dry run looks at the images and containers as `compose up` will find them

    def __init__(
        self, monitor: StartMonitor, before: Sequence[ServiceState], previous: ComposeProject, compose: ComposeTool
    ) -> None:
        super().__init__(monitor, before, previous)
        self.compose = compose
        self._after: Sequence[ServiceState] = ()  # once all steps are done, if there were any
        self._changes: Sequence[Operation] = ()
        self._left_to_compose = frozenset[str]()  # the services that it recreates without being told to
        self._stopped = frozenset[str]()
        self._old_exits: dict[str, tuple[int, str]] = {}  # of the other services that were started, from before that
        self._is_guess = False  # the dry run has failed, so only `compose up` can tell whether the nodes are up to date

    def plan_steps(self) -> None:
        self.steps = self._ask_for_steps(dry_run=False)
        self._find_outdated_dependencies()

    def _ask_for_steps(self, *, dry_run: bool) -> Sequence[Operation]:
        """Find out what is going to happen, and return it. In a `dry_run`, the images have not been built."""
        forecast = self.compose.forecast() if self.before else None
        self._is_guess = bool(self.before) and forecast is None
        if self._is_guess and dry_run:
            print_note("Compose's own dry run has failed, so this plan only compares settings and images.")
        if forecast is not None:
            try:
                self.compose.check_networks(forecast)
            except CommandFailed as error:
                if not dry_run:
                    raise
                print_note(f"`up` would refuse. {error.message} {error.hint}")
                log_suppressed_error()
            # The others are recreated too: their logs belong to the run that ends, and their network may be gone.
            self._left_to_compose = frozenset() if forecast.networks else forecast.recreated
        replaced = None if forecast is None else forecast.services
        if not (dry_run or self._is_guess or replaced):  # the hashes and the images would only give the reasons
            return expect_steps(self.project, self.before, replaced, {})
        hashes = {each.service: each.config_hash for each in self.engine.observe_with_hashes(self.project)}
        compared = [replace(each, config_hash=hashes.get(each.service, "")) for each in self.before]
        return expect_steps(self.project, compared, replaced, self.find_image_ids(dry_run=dry_run))

    @contextlib.contextmanager
    def change_services(
        self, options: UpOptions, old_compose: str | None, rollback: AbstractContextManager[None]
    ) -> Iterator[None]:
        with rollback:  # recording the run already stops services
            self.monitor.announce(self.steps)
            journals.record_member_count(self.project)
            with self._record_run(options):
                yield

    @contextlib.contextmanager
    def _record_run(self, options: UpOptions) -> Iterator[None]:
        """Stop the services that will be replaced, and record their run if nodes are among them. Open a run after the block."""
        leaving = [step for step in self.steps if step.kind in {"recreate", "remove"}]
        running = {each.service for each in self.before if each.live_state in ACTIVE_STATES}
        activity = observe_activity(self.engine, self.project) if leaving else None  # a client may have ended during the build
        with self.monitor.pause_deadline():
            self._stop([step for step in leaving if step.service in running])
            report_activity("Recording the run" if leaving else "")
            begun = recorder.prepare_run_start(
                self.engine, self.project, leaving, is_new_cluster=not self.before, observed=activity
            )
            report_activity("")
        with recorder.open_run_afterwards(self.engine, self.project, options.to_record(), begun, lambda: self._after):
            yield

    def _stop(self, steps: Sequence[Operation]) -> None:
        self._stopped = frozenset(step.service for step in steps)
        for step in steps:
            self.monitor.report(step, "stopping", "busy", f"Stopping {step.service}")
        try:
            names = [step.service for step in steps if step.kind == "recreate"]
            if names and not try_to_stop(self.compose, names):
                self._stop_directly(names)
        except KeyboardInterrupt:  # the engine goes on with a stop, and would end a node after the rollback has started it
            print_progress("Waiting for the services that are being stopped")
            self._stop_directly([step.service for step in steps])
            raise
        self._stop_directly([step.service for step in steps if step.kind == "remove"])  # Compose does not know them any more

    def _stop_directly(self, names: Sequence[str]) -> None:
        grace = {service.name: service.stop_grace_period for service in self.project.services}
        change_in_parallel(names, lambda name: self.engine.stop(self.project, name, grace.get(name, 5.0)), len(names) or 1)

    def start_nodes(self) -> None:
        for step in self.steps:
            if step.kind == "remove":
                self.monitor.report(step, step.activity, "busy", step.progress_line)
                self.execute_step(step)
                self.monitor.report_end(step)
        # Compose is asked only about services with a step. It would start a finished client again, which would send again.
        remaining = [step for step in effective_operations(self.steps) if step.kind != "remove"]
        unconfirmed = [step.service for step in self.steps if self._is_guess and (step.role, step.kind) == ("node", "nothing")]
        later = self.list_client_steps()
        self._run_compose([step for step in remaining if step not in later], unconfirmed)

    def _run_clients(self, steps: Sequence[Operation]) -> None:
        self._run_compose(effective_operations(steps))
        if not effective_operations(self.steps) and not self._is_guess:
            return
        self._after = self.engine.observe(self.project)
        if self.monitor.wait:
            check_services(self.engine, self.project, with_clients=True, observed=self._after)
        self._changes = list_changes(self.steps, self.before, self._after)

    def _run_compose(self, steps: Sequence[Operation], unconfirmed: Sequence[str] = ()) -> None:
        """Execute these steps, and start the other services that they need."""
        dependencies = self._list_missing_dependencies(steps)
        names = [*(step.service for step in steps), *unconfirmed, *dependencies]
        for group in self.monitor.schedule(names, self._find_running_jobs):
            if missing := [name for name in dependencies if name in group]:
                print_progress(f"Starting {', '.join(missing)}, which the cluster depends on")
                with self.monitor.pause_deadline():
                    self.compose.create(missing)
                self._old_exits |= self.compose.map_exits(missing)
            self._start_group(group, [step for step in steps if step.service in group])

    def _start_group(self, group: Sequence[str], steps: Sequence[Operation]) -> None:
        names = list(group)
        for step in steps:
            self.monitor.check_deadline(step)
            self.monitor.report(step, step.activity, "busy", step.progress_line)
            if step.kind == "unpause":  # `compose up` fails for a paused container
                change_state(self.engine, self.project, step)
                names.remove(step.service)
        forced = [step.service for step in steps if step.kind == "recreate" and step.service not in self._left_to_compose]
        planned = [step.service for step in self.steps if step.kind != "remove"]
        timeout = self.monitor.deadline - time.monotonic() + _OVERTIME if self.monitor.patience is None else None
        try:
            if names:
                self.compose.up(names, forced, planned, timeout)
        except TimedOut as error:
            raise explain_timeout(self.engine, self.project, error) from None
        except VotesyncError:  # Compose only says that a dependency has failed, and that service says why
            self._check_dependencies(self._old_exits)
            old_starts = {each.service: each.started_at for each in self.before}
            started = [each for each in self.engine.observe(self.project) if each.started_at != old_starts.get(each.service)]
            has_clients = any(step.role == "client" for step in steps)
            check_services(self.engine, self.project, with_clients=has_clients, observed=started)
            raise
        for step in steps:
            recorder.record_step(self.project, step)
            self.monitor.report_end(step)
        renewed = {step.service for step in steps if step.kind in {"recreate", "start"}}
        warn_of_sidecars(self.engine, self.project, [each for each in self.before if each.service in renewed])

    def _find_running_jobs(self, jobs: set[str]) -> set[str]:
        running = jobs.intersection(self.compose.list_running_services()) if jobs else set()
        self._check_dependencies(jobs - running)
        return running

    def _check_dependencies(self, names: Iterable[str]) -> None:
        """Raise ServiceExited, with its last lines, if one of these other services is required, was started and has failed."""
        for name, (code, time_of_exit) in self.compose.map_exits(self._old_exits.keys() & names).items():
            if code and (code, time_of_exit) != self._old_exits[name] and self.compose.is_required(name):
                quote = format_quote((name, line) for line in self.compose.read_lines(name, QUOTED_LINES))
                raise ServiceExited(
                    f"{name} exited with exit code {code}. Its last lines:{quote or ' (none)'}",
                    f"Fix the cause and run {format_retry(has_started=True)} again.",
                )

    def _list_missing_dependencies(self, steps: Sequence[Operation]) -> list[str]:
        """Return the other services that have to be started for these steps.

        A job that has prepared the files of a running node is not run again, since it may empty them.
        """
        names = [step.service for step in steps if step.kind in {"create", "recreate", "start"}]
        needed = self.project.dependencies.list_needed(names, among=self.project.needed_services)
        if not needed:
            return []
        leaving = {step.service for step in self.steps if step.kind in {"recreate", "remove"}}
        active = {each.service for each in self.before if each.role == "node" and each.state in ACTIVE_STATES}
        finished = self.compose.find_finished_jobs(active - leaving)
        satisfied = {*self.compose.list_running_services(), *finished, *self._old_exits}
        return [name for name in needed if name not in satisfied]

    def _find_outdated_dependencies(self) -> None:
        """Find the other services that the steps leave alone, and that may not have been started as they are now."""
        left_alone = set(self.project.needed_services).difference(self._list_missing_dependencies(self.steps))
        forecast = self.compose.forecast(self.project.needed_services) if left_alone else None
        edited = left_alone.intersection(forecast.recreated if forecast else ())
        jobs = left_alone & self.project.other_jobs
        current = self.compose.map_exits(jobs).keys() - edited if jobs else set()
        self.outdated_jobs = sorted(jobs - current)
        self.outdated_services = sorted(edited - jobs)

    def read_job_output(self) -> Iterator[str]:
        for name in sorted(self.project.other_jobs.intersection(self._old_exits)):
            yield from (f"{name} | {line}\n" for line in self.compose.read_lines(name))

    def list_dependencies(self) -> Sequence[str]:
        return self.project.needed_services

    def report_changes(self) -> Sequence[Operation]:
        return self._changes

    def predict_steps(self) -> Sequence[Operation]:
        self.steps = self._ask_for_steps(dry_run=True)
        self._find_outdated_dependencies()
        for name in self.outdated_services:
            print_note(describe_outdated_service(name))
        if jobs := self.outdated_jobs:
            print_note(" ".join([*map(describe_outdated_job, jobs), advise_fresh_start(self.project.directory)]))
        return self.steps

    def recreate_services(self, steps: Sequence[Operation]) -> None:
        self.steps = steps
        self.engine.check_start(self.project)
        create_service_files(self.project)
        self.prepare_engine()
        if forecast := self.compose.forecast():
            self.compose.check_networks(forecast, [step.service for step in steps])
        with self._record_run(UpOptions()):
            self.start_nodes()
            self.start_clients()

    def finish_rollback(self) -> None:
        """Clients that were stopped are only named, since they would send their messages again."""
        stop_dependencies(self.compose, list(self._old_exits))
        if clients := [client.name for client in self.project.clients if client.name in self._stopped]:
            print_note(f"These clients stay stopped until the next {format_command('up')}: {', '.join(clients)}.")

    def list_done(self) -> Sequence[Operation]:
        """Return what has changed so far, including the nodes that were stopped and then not replaced."""
        changes = list_changes(self.steps, self.before, self.engine.observe(self.project)) if self.steps else []
        only_stopped = self._stopped.difference(step.service for step in changes)
        return [*(Operation("stop", node.name, "node") for node in self.project.nodes if node.name in only_stopped), *changes]

    def execute_step(self, step: Operation) -> None:
        if step.kind == "remove":
            self.engine.remove(self.project, step.service)
        else:
            change_state(self.engine, self.project, step)
        recorder.record_step(self.project, step)
