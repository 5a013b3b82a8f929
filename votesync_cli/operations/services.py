"""Kills, stops, starts, pauses and resumes services, several at once."""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from votesync_cli.chaos.fault_parser import ROLES
from votesync_cli.chaos.inject import resolve_role
from votesync_cli.cluster.deploy.exits import explain_exit, find_failed_starts
from votesync_cli.cluster.deploy.membership import transfer_leadership
from votesync_cli.cluster.engines.base import Engine, ServiceState, State
from votesync_cli.cluster.engines.context import observe_service, open_project
from votesync_cli.cluster.engines.node_status import no_response_reason
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.typed_names import join_display_names, parse_display_name
from votesync_cli.errors import CommandFailed, UsageError, VotesyncError, nearest
from votesync_cli.evidence.reading.observing import record_facts
from votesync_cli.evidence.runs import recorder
from votesync_cli.evidence.runs.file_copies import keep_during_stop
from votesync_cli.evidence.runs.lives import record_change
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.file_watch import FileWatch, describe_continued_file
from votesync_cli.operations.restart import prepare_start
from votesync_cli.operations.sidecars import warn_of_sidecars
from votesync_cli.output.advice import advise_fresh_start, format_command
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.result import Said

_DOWN = ("created", "exited", "dead")
_RUNNING = ("running", "restarting", "unreachable")
_PAUSED = ("paused",)
_CLIENTS = "clients"


class Action(NamedTuple):
    """What a command does to a service. In the `refused` states that is an error; in the `done` states it is unnecessary.

    With `starts`, the action has failed if the service exits at once. With `stops`, it may end a node within a rewrite.
    """

    past_tense: str
    run: Callable[[Engine, ComposeProject, str], None]
    refused: Sequence[str] = ()
    done: Sequence[str] = ()
    starts: bool = False
    stops: bool = False

    def choose_state(self, service: ServiceState) -> State:
        """Return the state that decides what happens to a service: if possible, that of a replica which needs the action."""
        return min(service.replica_states or [service.state], key=lambda state: (state in self.refused, state in self.done))


class _Outcome(NamedTuple):
    """A service after an action, and whether the action had to do anything."""

    service: ServiceState
    has_changed: bool


def _stop(engine: Engine, project: ComposeProject, name: str) -> None:
    service = observe_service(engine, project, name)
    if "paused" in (service.state, *service.replica_states):
        engine.unpause(project, name)  # a paused process cannot handle SIGTERM
    elif project.service(name).role == "node":
        transfer_leadership(engine, project, name)
    engine.stop(project, name, project.service(name).stop_grace_period)


def _restart(engine: Engine, project: ComposeProject, name: str) -> None:
    _stop(engine, project, name)
    engine.start(project, name)


ACTIONS = {
    "kill": Action("Killed", lambda engine, *service: engine.kill(*service), refused=_DOWN, stops=True),
    "stop": Action("Stopped", _stop, stops=True),
    "start": Action("Started", lambda engine, *service: engine.start(*service), refused=_PAUSED, done=_RUNNING, starts=True),
    "restart": Action("Restarted", _restart, refused=_PAUSED, starts=True),
    "pause": Action("Paused", lambda engine, *service: engine.pause(*service), refused=_DOWN, done=_PAUSED),
    "unpause": Action("Resumed", lambda engine, *service: engine.unpause(*service), refused=_DOWN, done=_RUNNING),
}


def apply_action(
    global_options: GlobalOptions, command: str, nodes: Sequence[str], *, check: bool = True, may_skip_all: bool = False
) -> Iterator[Said]:
    """Apply one of the `ACTIONS` to all of these services at once. With `check`, make sure that those it starts stay up.

    Raises: UsageError for an unknown service; CommandFailed for a service in a `refused` state. If one word selects several
    services, as `majority` does, those in such a state are skipped instead, but not all of them, unless it `may_skip_all`.
    """
    with open_project(global_options) as (engine, project):
        typed = [project.to_service_name(text) for text in join_display_names(nodes, project.all_service_names)]
        run = _ActionRun(engine, project, command, [_select_services(engine, project, text) for text in typed])
        action = ACTIONS[command]
        observed = engine.observe_with_hashes(project) if action.starts else engine.observe(project)
        if observed:
            recorder.ensure_open_run(project, engine.name)
        if action.starts or not project.node_kind.is_built_in:  # a stop may end a hang of the user's nodes
            record_facts(engine, project, observed)
        with record_change(engine, project, observed, run.targets if action.stops or command == "restart" else ()):
            if action.starts:
                run.start_services(observed, check=check)
            else:
                with keep_during_stop(project) if action.stops else contextlib.nullcontext():
                    run.apply_to_all()
    if not (run.errors or any(run.outcomes.values()) or may_skip_all):
        raise CommandFailed(f"There is nothing to {command}.", f"See {format_command('ps')}.")
    return _report_outcomes(project, command, filter(None, run.outcomes.values()), list(run.errors.values()), typed)


class _ActionRun:
    """Applies an action to the services that each argument has `selected`. A skipped service has None in `outcomes`."""

    def __init__(self, engine: Engine, project: ComposeProject, command: str, selected: Sequence[Sequence[Service]]) -> None:
        self._engine = engine
        self._project = project
        self._command = command
        self._action = ACTIONS[command]
        self.targets = {service.name: service for services in selected for service in services}
        self._named_directly = {services[0].name for services in selected if len(services) == 1}
        self._recreated = set[str]()
        self.outcomes: dict[str, _Outcome | None] = {}
        self.errors: dict[str, VotesyncError] = {}

    def start_services(self, observed: Sequence[ServiceState], *, check: bool) -> None:
        """Apply an action that starts services, with the precautions that `up` takes."""
        engine = self._engine
        project = self._project
        action = self._action
        skipped = {each.service for each in observed if action.choose_state(each) in (*action.refused, *action.done)}
        watch = FileWatch(project, observed)
        with watch.record_starts():
            self._recreated = prepare_start(engine, project, self.targets.keys() - skipped, observed, watch)
            started = self.apply_to_all()
            warn_of_sidecars(engine, project, [each for each in observed if each.service in set(started) - self._recreated])
            failed = find_failed_starts(engine, project, started) if check else []
            retry = " ".join([self._command, *sorted(service.service for service in failed)])
            for service in failed:
                del self.outcomes[service.service]
                self.errors[service.service] = explain_exit(engine, project, service, retry)
        if not self.errors and watch.has_older_lines:
            print_note(f"{describe_continued_file(project)}\n{advise_fresh_start(project.directory)}")

    def apply_to_all(self) -> list[str]:
        """Set `outcomes` and `errors`, and return the services that have changed."""
        self.outcomes, self.errors = query_in_parallel(self.targets, self._apply_to_service)
        if self.errors and not self.outcomes and not self._engine.observe(self._project):
            hint = f"Start the cluster with {format_command('up')}."
            raise CommandFailed(f"Project {self._project.name} has no services to {self._command}.", hint)
        return [name for name, outcome in self.outcomes.items() if outcome is not None and outcome.has_changed]

    def _apply_to_service(self, name: str) -> _Outcome | None:
        before = observe_service(self._engine, self._project, name)
        if name in self._recreated:
            return _Outcome(before, has_changed=True)
        state = self._action.choose_state(before)
        if state in self._action.refused and name not in self._named_directly:
            return None
        if state in self._action.refused:
            raise _wrong_state_error(self._command, self.targets[name], state)
        if state in self._action.done:
            return _Outcome(before, has_changed=False)
        self._action.run(self._engine, self._project, name)
        # A stop that is recorded would pass for the cause of an end that came before it.
        stays_down = self._action.stops and all(each in _DOWN for each in before.replica_states or [state])
        return _Outcome(observe_service(self._engine, self._project, name), has_changed=not stays_down)


def _report_outcomes(
    project: ComposeProject, command: str, done: Iterable[_Outcome], errors: list[VotesyncError], typed: Sequence[str]
) -> Iterator[Said]:
    """Yield a sentence for each service, changed or not, and then raise the first error.

    A service that the user `typed` by name is also shown by name, because its id is one less than the number in it.
    """
    for service, has_changed in done:
        name = service.service
        if has_changed:
            recorder.record_manual_action(project, command, name)
        facts = {"project": project.name, "service": name, "role": service.role, "id": service.id, "state": service.state}
        title = project.find_service(name).display_name
        if name in typed and title != name:
            title += f" ({name})"
        prefix = ACTIONS[command].past_tense if has_changed else f"Already {ACTIONS[command].choose_state(service)}:"
        yield Said(command, f"{prefix} {title}", facts)
    for error in errors[1:]:
        print_progress(error.message)
    if errors:
        raise errors[0]


def _wrong_state_error(command: str, service: Service, state: State) -> CommandFailed:
    remedy = "unpause" if state in _PAUSED else "start"
    hint = f"Run {format_command(f'{remedy} {service.name}')} first."
    return CommandFailed(f"Cannot {command} {service.display_name}: it is {no_response_reason(state)}.", hint)


def _select_services(engine: Engine, project: ComposeProject, text: str) -> list[Service]:
    """Return the services that an id, a name or a role selects.

    Raises: UsageError, which suggests a similar role.
    """
    if text == _CLIENTS:
        return list(project.repeatable_clients)
    if text in ROLES:
        return [project.find_service(str(node)) for node in resolve_role(engine, project, text)]
    is_name = text in project.all_service_names.union(*project.given_names.values()) or parse_display_name(text) is not None
    if not is_name and (suggestion := nearest(text, (*ROLES, _CLIENTS))):
        raise UsageError(f"There is no service {text!r} in {project.file.name}.", f"Did you mean {suggestion}?")
    return [project.find_service(text)]
