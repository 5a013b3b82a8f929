"""Kills, stops, starts, pauses and resumes services, several at once."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from votesync_cli.chaos.fault_words import ROLES
from votesync_cli.chaos.inject import nodes_with
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine, Observed
from votesync_cli.engines.context import existing, open_project
from votesync_cli.engines.membership import hand_over
from votesync_cli.engines.node_status import why_silent
from votesync_cli.engines.polling import each
from votesync_cli.errors import CommandFailed, UsageError, VotesyncError, nearest
from votesync_cli.progress import say
from votesync_cli.project.services import ComposeProject, Service
from votesync_cli.result import Said
from votesync_cli.runs import recorder

_DOWN = ("created", "exited", "dead")
_RUNNING = ("running", "restarting")
_PAUSED = ("paused",)
_CLIENTS = "clients"


class Action(NamedTuple):
    """What a verb does to a service, and the states in which that is `refused` or already `done`."""

    past_tense: str
    run: Callable[[Engine, ComposeProject, str], None]
    refused: Sequence[str] = ()
    done: Sequence[str] = ()


def _stop(engine: Engine, project: ComposeProject, name: str) -> None:
    if existing(engine, project, name).state in _PAUSED:
        engine.unpause(project, name)  # a paused process cannot handle SIGTERM
    elif project.service(name).role == "node" and project.links is None:
        hand_over(engine, project, name)
    engine.stop(project, name, project.service(name).stop_grace_period)


def _restart(engine: Engine, project: ComposeProject, name: str) -> None:
    _stop(engine, project, name)
    engine.start(project, name)


ACTIONS = {
    "kill": Action("Killed", lambda engine, *service: engine.kill(*service), refused=_DOWN),
    "stop": Action("Stopped", _stop),
    "start": Action("Started", lambda engine, *service: engine.start(*service), refused=_PAUSED, done=_RUNNING),
    "restart": Action("Restarted", _restart, refused=_PAUSED),
    "pause": Action("Paused", lambda engine, *service: engine.pause(*service), refused=_DOWN, done=_PAUSED),
    "unpause": Action("Resumed", lambda engine, *service: engine.unpause(*service), refused=_DOWN, done=_RUNNING),
}


def act_on(common: Common, verb: str, nodes: Sequence[str]) -> Iterator[Said]:
    """Apply one of the `ACTIONS` to all of these services at once.

    Raises: UsageError for a service that does not exist, CommandFailed for one in a state that is `refused`; of several that
    one word selects, such as `majority`, these are skipped.
    """
    action = ACTIONS[verb]
    with open_project(common) as (engine, project):
        selected = [_select(engine, project, text) for text in nodes]
        targets = {service.name: service for services in selected for service in services}
        named = {services[0].name for services in selected if len(services) == 1}

        def apply(name: str) -> tuple[Observed, bool] | None:
            before = existing(engine, project, name)
            if before.state in action.refused and name not in named:
                return None
            if before.state in action.refused:
                raise _refusal(verb, targets[name], before.state)
            if before.state in action.done:
                return before, False
            action.run(engine, project, name)
            return existing(engine, project, name), True

        outcomes, errors = each(targets, apply)
    if not errors and not any(outcomes.values()):
        raise CommandFailed(f"There is nothing to {verb}.", "See `votesync ps`.")
    return _results(project, verb, filter(None, outcomes.values()), list(errors.values()), nodes)


def _results(
    project: ComposeProject, verb: str, done: Iterable[tuple[Observed, bool]], errors: list[VotesyncError], typed: Sequence[str]
) -> Iterator[Said]:
    """A sentence for each service, whether it had to change or not; then the first error is raised.

    Services that were `typed` by name are named so, too: the ids are one less.
    """
    for service, has_changed in done:
        name = service.service
        if has_changed:
            recorder.note_deed(project, verb, name)
        facts = {"project": project.name, "service": name, "role": service.role, "id": service.id, "state": service.state}
        what = project.find(name).title + (f" ({name})" if name in typed else "")
        yield Said(verb, f"{ACTIONS[verb].past_tense if has_changed else f'Already {service.state}:'} {what}", facts)
    for error in errors[1:]:
        say(error.message)
    if errors:
        raise errors[0]


def _refusal(verb: str, service: Service, state: str) -> CommandFailed:
    hint = f"Run `votesync {'unpause' if state in _PAUSED else 'start'} {service.name}` first."
    return CommandFailed(f"Cannot {verb} {service.title}: it is {why_silent(state)}.", hint)


def _select(engine: Engine, project: ComposeProject, text: str) -> list[Service]:
    """The services that an id, a name or a role selects.

    Raises: UsageError with the role that was probably meant.
    """
    if text == _CLIENTS:
        return list(project.clients)
    if text in ROLES:
        return [project.find(str(node)) for node in nodes_with(engine, project, text)]
    if all(service.name != text for service in project.services) and (near := nearest(text, (*ROLES, _CLIENTS))):
        raise UsageError(f"There is no service {text!r} in {project.file.name}.", f"Did you mean {near}?")
    return [project.find(text)]
