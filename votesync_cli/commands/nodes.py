"""`votesync kill`, `stop`, `start`, `restart`, `pause` and `unpause`: one action on several nodes at once."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from votesync_cli.chaos.fault_words import ROLES
from votesync_cli.chaos.inject import nodes_with
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine, Observed
from votesync_cli.engines.context import existing, open_project
from votesync_cli.engines.membership import hand_over
from votesync_cli.engines.node_status import why_silent
from votesync_cli.engines.polling import each
from votesync_cli.errors import CommandFailed, UsageError, VotesyncError, nearest
from votesync_cli.flags import NodesArgument
from votesync_cli.progress import say
from votesync_cli.project.compose_file import ComposeProject, Service
from votesync_cli.result import Said
from votesync_cli.runs import recorder

ENDED = ("created", "exited", "dead")
RUNNING = ("running", "restarting")
PAUSED = ("paused",)
CLIENTS = "clients"

Action = Callable[[Engine, ComposeProject, str], None]  # the last one is the name of the service


def kill(common: Common, nodes: NodesArgument) -> Iterator[Said]:
    """Kill nodes with SIGKILL, like a crash would.

    Examples:
      votesync kill leader      the others elect a new leader
      votesync kill 1 2         two nodes at once
      votesync kill majority    nothing is decided until they are back
    """
    return _act(common, nodes, "kill", "Killed", lambda engine, *node: engine.kill(*node), refused=ENDED)


def stop(common: Common, nodes: NodesArgument) -> Iterator[Said]:
    """Stop nodes with SIGTERM, then with SIGKILL if they are still running after their grace period.

    Examples:
      votesync stop 2
      votesync stop clients    the load ends, the nodes run on
    """
    return _act(common, nodes, "stop", "Stopped", _stop)


def start(common: Common, nodes: NodesArgument) -> Iterator[Said]:
    """Start nodes that were stopped or killed. They recover from their journals and catch up with the others.

    Examples:
      votesync start 2
      votesync start all
      votesync start clients    each sends its messages once more
    """
    return _act(common, nodes, "start", "Started", lambda engine, *node: engine.start(*node), refused=PAUSED, done=RUNNING)


def restart(common: Common, nodes: NodesArgument) -> Iterator[Said]:
    """Stop nodes and start them again.

    Examples:
      votesync restart leader    the others elect a new leader in the meantime
    """
    return _act(common, nodes, "restart", "Restarted", _restart, refused=PAUSED)


def pause(common: Common, nodes: NodesArgument) -> Iterator[Said]:
    """Suspend nodes without stopping them, like a long garbage collection or a sleeping laptop would.

    Examples:
      votesync pause writer    its turn passes to the next node after 250 ms
    """
    return _act(common, nodes, "pause", "Paused", lambda engine, *node: engine.pause(*node), refused=ENDED, done=PAUSED)


def unpause(common: Common, nodes: NodesArgument) -> Iterator[Said]:
    """Resume paused nodes.

    Examples:
      votesync unpause 2
      votesync unpause all
    """
    return _act(common, nodes, "unpause", "Resumed", lambda engine, *node: engine.unpause(*node), refused=ENDED, done=RUNNING)


def _stop(engine: Engine, project: ComposeProject, name: str) -> None:
    if existing(engine, project, name).state in PAUSED:
        engine.unpause(project, name)  # a paused process cannot handle SIGTERM
    elif project.service(name).role == "node" and project.links is None:
        hand_over(engine, project, name)
    engine.stop(project, name, project.service(name).stop_grace_period)


def _restart(engine: Engine, project: ComposeProject, name: str) -> None:
    _stop(engine, project, name)
    engine.start(project, name)


def _act(
    common: Common,
    nodes: Sequence[str],
    verb: str,
    past: str,
    act: Action,
    refused: Sequence[str] = (),
    done: Sequence[str] = (),
) -> Iterator[Said]:
    """Act on all of these services at once, except those whose state says that it is `done`. `past`: the verb's past tense.

    Raises: UsageError for a service that does not exist, CommandFailed for one in a state that is `refused`; of several that
    one word selects, such as `majority`, these are skipped.
    """
    with open_project(common) as (engine, project):
        selected = [_meant(engine, project, text) for text in nodes]
        chosen = {service.name: service for services in selected for service in services}
        named = {services[0].name for services in selected if len(services) == 1}

        idle = set[str]()

        def one(name: str) -> Observed | None:
            state = existing(engine, project, name).state
            if state in refused and name not in named:
                return None
            if state in refused:
                raise _refusal(verb, chosen[name], state)
            if state in done:
                idle.add(name)
            else:
                act(engine, project, name)
            return existing(engine, project, name)

        outcomes = {name: outcome for name, outcome in each(list(chosen), one).items() if outcome is not None}
    if not outcomes:
        raise CommandFailed(f"There is nothing to {verb}.", "See `votesync ps`.")
    return _told(project, verb, past, outcomes, idle, nodes)


def _told(
    project: ComposeProject,
    verb: str,
    past: str,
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
            yield Said(verb, f"{f'Already {outcome.state}:' if name in idle else past} {what}", facts)
    if errors := [outcome for outcome in outcomes.values() if isinstance(outcome, VotesyncError)]:
        for error in errors[1:]:
            say(error.message)
        raise errors[0]


def _refusal(verb: str, service: Service, state: str) -> CommandFailed:
    hint = f"Run `votesync {'unpause' if state in PAUSED else 'start'} {service.name}` first."
    return CommandFailed(f"Cannot {verb} {service.title}: it is {why_silent(state)}.", hint)


def _meant(engine: Engine, project: ComposeProject, text: str) -> list[Service]:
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
