"""Kills, stops, starts, pauses and resumes services, several at once."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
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
from votesync_cli.project.compose_file import ComposeProject, Service
from votesync_cli.result import Said
from votesync_cli.runs import recorder

ENDED = ("created", "exited", "dead")
RUNNING = ("running", "restarting")
PAUSED = ("paused",)
CLIENTS = "clients"


class Action(NamedTuple):
    """What a verb does to a service, and the states in which that is `refused` or already `done`."""

    past_tense: str
    run: Callable[[Engine, ComposeProject, str], None]
    refused: Sequence[str] = ()
    done: Sequence[str] = ()


def _stop(engine: Engine, project: ComposeProject, name: str) -> None:
    if existing(engine, project, name).state in PAUSED:
        engine.unpause(project, name)  # a paused process cannot handle SIGTERM
    elif project.service(name).role == "node" and project.links is None:
        hand_over(engine, project, name)
    engine.stop(project, name, project.service(name).stop_grace_period)


def _restart(engine: Engine, project: ComposeProject, name: str) -> None:
    _stop(engine, project, name)
    engine.start(project, name)


ACTIONS = {
    "kill": Action("Killed", lambda engine, *service: engine.kill(*service), refused=ENDED),
    "stop": Action("Stopped", _stop),
    "start": Action("Started", lambda engine, *service: engine.start(*service), refused=PAUSED, done=RUNNING),
    "restart": Action("Restarted", _restart, refused=PAUSED),
    "pause": Action("Paused", lambda engine, *service: engine.pause(*service), refused=ENDED, done=PAUSED),
    "unpause": Action("Resumed", lambda engine, *service: engine.unpause(*service), refused=ENDED, done=RUNNING),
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

        idle = set[str]()

        def apply(name: str) -> Observed | None:
            state = existing(engine, project, name).state
            if state in action.refused and name not in named:
                return None
            if state in action.refused:
                raise _refusal(verb, targets[name], state)
            if state in action.done:
                idle.add(name)
            else:
                action.run(engine, project, name)
            return existing(engine, project, name)

        outcomes = {name: outcome for name, outcome in each(list(targets), apply).items() if outcome is not None}
    if not outcomes:
        raise CommandFailed(f"There is nothing to {verb}.", "See `votesync ps`.")
    return _results(project, verb, outcomes, idle, nodes)


def _results(
    project: ComposeProject,
    verb: str,
    outcomes: Mapping[str, Observed | VotesyncError],
    idle: Collection[str],
    typed: Collection[str],
) -> Iterator[Said]:
    """What was done, then what could not be; with the services in `idle`, nothing had to be done.

    Services that were `typed` by name are named so, too: the ids are one less.

    Raises: VotesyncError.
    """
    for name, outcome in outcomes.items():
        if not isinstance(outcome, VotesyncError):
            if name not in idle:
                recorder.note_deed(project, verb, name)
            facts = {"project": project.name, "service": name, "role": outcome.role, "id": outcome.id, "state": outcome.state}
            what = project.find(name).title + (f" ({name})" if name in typed else "")
            yield Said(verb, f"{f'Already {outcome.state}:' if name in idle else ACTIONS[verb].past_tense} {what}", facts)
    if errors := [outcome for outcome in outcomes.values() if isinstance(outcome, VotesyncError)]:
        for error in errors[1:]:
            say(error.message)
        raise errors[0]


def _refusal(verb: str, service: Service, state: str) -> CommandFailed:
    hint = f"Run `votesync {'unpause' if state in PAUSED else 'start'} {service.name}` first."
    return CommandFailed(f"Cannot {verb} {service.title}: it is {why_silent(state)}.", hint)


def _select(engine: Engine, project: ComposeProject, text: str) -> list[Service]:
    """The services that an id, a name or a role selects.

    Raises: UsageError with the role that was probably meant.
    """
    if text == CLIENTS:
        return list(project.clients)
    if text in ROLES:
        return [project.find(str(node)) for node in nodes_with(engine, project, text)]
    if near := nearest(text, (*ROLES, CLIENTS)):
        raise UsageError(f"There is no service {text!r} in {project.file.name}.", f"Did you mean {near}?")
    return [project.find(text)]
