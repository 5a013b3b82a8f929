"""`votesync wait`: wait until all clients have finished."""

import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Annotated

import typer

from node_runtime.client.history import read_events
from node_runtime.errors import ConfigError
from node_runtime.protocol.config import LoadConfig, has_default_rate
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState, no_such_service_error
from votesync_cli.cluster.engines.context import last_lines, open_project
from votesync_cli.cluster.engines.idle_clients import describe_untested_nodes
from votesync_cli.cluster.engines.node_status import not_working_reason
from votesync_cli.cluster.engines.polling import POLL_INTERVAL, poll_for, query_in_parallel, wait_until
from votesync_cli.cluster.project.services import DECLARE_CLIENT_HINT, ComposeProject, Service
from votesync_cli.commands.options import parse_timeout, timeout_option
from votesync_cli.errors import CommandFailed, Inconclusive, TimedOut
from votesync_cli.evidence.reading.earlier_starts import describe_failed_start
from votesync_cli.evidence.reading.file_growth import FileGrowth
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.missing_file import describe_rollback
from votesync_cli.evidence.reading.observing import record_facts
from votesync_cli.evidence.reading.watching import RunWatch
from votesync_cli.evidence.runs.lives import record_lives
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.write_obstacle import find_write_obstacle
from votesync_cli.output.advice import add_project_flags, advise_fresh_start, format_command
from votesync_cli.output.progress import is_showing_steps, print_note, print_progress, report_activity
from votesync_cli.result import CommandResult, plural
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import read_limited_lines
from votesync_cli.views.steps import show_steps

REQUEST_TIMEOUT = 30.0  # seconds for starting a Python process next to a client
_SIGNAL_OUTCOMES = {137: "was killed", 143: "was stopped"}  # by exit code

TimeoutOption = Annotated[float | None, timeout_option("How long to wait for the clients; default: forever.")]
IdleOption = Annotated[
    float | None,
    typer.Option("--idle", metavar="SECONDS", help="Also end once the file has not grown for this long.", parser=parse_timeout),
]


def wait(global_options: GlobalOptions, timeout: TimeoutOption = None, idle: IdleOption = None) -> CommandResult:
    """Wait until all clients have finished. The exit code is 1 if any of them failed.

    Clients send one message a second by default, so that you can watch them. `wait` lets them send the rest at full speed,
    unless you chose a rate with `up --rate`. It reports each node or client that fails, and each message that gets no
    answer. With --idle, or without clients, the exit code is 3 if votesync's nodes cannot write.

    Examples:
      votesync wait --timeout 60 && votesync verify
      votesync wait --idle 15     for clients that never exit
    """
    with open_project(global_options, only_reads=True) as (engine, project):
        deadline = float("inf") if timeout is None else time.monotonic() + timeout
        if idle is None and not project.clients and not project.declared_file:
            _require_own_nodes_only(project)
            _require_ability_to_write(engine, project, deadline)
            return CommandResult(("There are no clients to wait for, and the cluster can write.",), [])
        if not project.node_kind.is_built_in:
            _report_failed_start(engine, project)
        with show_steps(global_options, has_rows=False):
            clients = await_clients(engine, project, deadline, idle)
        nodes = _list_ended_nodes(project, engine.observe(project)) if project.declared_file else []
        clients = [*nodes, *filter(_has_failed, clients)] if nodes else clients
        failed = [client.service for client in clients if _has_failed(client)]
        if idle is not None and not failed:
            _require_ability_to_write(engine, project, deadline)
        last_output = {name: add_project_flags("".join(last_lines(engine, project, name, 1))) for name in failed}
        if not project.node_kind.is_built_in and (resent := sum(map(_count_resent_messages, project.own_clients))):
            print_note(
                f"The clients got no answer to {plural(resent, 'message')}, which they sent again, perhaps to another"
                " node. If your nodes are only slow, raise ANSWER_TIMEOUT in the clients' environment (default: 3 seconds)."
            )
        summary = client_summary(clients, last_output, are_ours=not nodes and project.own_clients == project.clients)
        running = sum(client.state not in EXITED_STATES for client in clients)
        if nodes and not failed:
            return replace(summary, page=("All nodes have finished.",))
        if idle is None or (clients and not running):  # a restart policy may have started the nodes again
            return summary
        rest = f", with {plural(running, 'client')} still running" if running else ""
        return replace(summary, page=(f"{project.output.name} has not grown for {idle:g}s{rest}.", *summary.page[1:]))


def _require_own_nodes_only(project: ComposeProject) -> None:
    """Make sure that a project without clients has only nodes that can say whether they work. Raises: Inconclusive."""
    can_send = project.node_protocol == "json"  # nodes with another protocol may crash on `send`
    if project.other_services:
        raise Inconclusive(
            f"{project.file.name} declares none of these services as a client: {', '.join(project.other_services)}.",
            f"{DECLARE_CLIENT_HINT} Or send messages with {format_command('send')}." if can_send else DECLARE_CLIENT_HINT,
        )
    if not project.node_kind.is_built_in:  # nothing shows whether the user's nodes work
        raise Inconclusive(
            f"{project.file.name} has no clients to wait for.",
            f"Send messages with {format_command('send')}." if can_send else DECLARE_CLIENT_HINT,
        )


def _require_ability_to_write(engine: Engine, project: ComposeProject, deadline: float) -> None:
    """Make sure that votesync's nodes are idle only for lack of messages. Raises: Inconclusive, TimedOut, CommandFailed."""
    observed = engine.observe(project)
    _find_clients(project, observed)
    if obstacle := find_write_obstacle(engine, project, observed, deadline):
        hint = f"To see why, run {format_command('status')}."
        if time.monotonic() >= deadline:
            raise TimedOut("Timed out waiting for a cluster that can write.", hint)
        raise Inconclusive(f"{obstacle[0].upper()}{obstacle[1:]}.", hint)


def _report_failed_start(engine: Engine, project: ComposeProject) -> None:
    """Say what `verify` says if the user's current code could not be started. Raises: CommandFailed if no service is left."""
    with suppress_and_log(PermissionError):  # a container may keep its files private
        if cause := describe_failed_start(find_project_evidence(project, engine)):
            if not engine.observe(project):
                raise CommandFailed(f"Not tested. {cause}", describe_rollback(project) or advise_fresh_start(project.directory))
            print_progress(f"Not tested. {cause}")


def _count_resent_messages(client: Service) -> int:
    """Return how many messages a client has sent more than once since its last start."""
    if client.shared_dir is None:
        return 0
    history = replace(LoadConfig.from_env(client.environment), shared_dir=str(client.shared_dir)).history
    resent: set[int] = set()
    with suppress_and_log(FileNotFoundError), history.open("rb") as stream:
        lines = read_limited_lines(stream)
        for event in read_events(line for line in lines if b'"begin"' in line or b'"resend"' in line):
            match event:
                case {"event": "begin"}:
                    resent.clear()
                case {"event": "resend", "from": int(first), "to": int(last)}:
                    resent.update(range(first, last + 1))
    return len(resent)


def _end_wait(engine: Engine, project: ComposeProject, observed: Sequence[ServiceState], growth: FileGrowth) -> None:
    """Name the nodes that were not tested, and record a file that was only appended to, so that `verify` may count lines."""
    record_lives(project, observed)
    if untested := describe_untested_nodes(project, observed):
        print_note(untested)
    if project.declared_file and growth.is_appended:
        record_facts(engine, project, observed, is_appended=True)


def await_clients(engine: Engine, project: ComposeProject, deadline: float, idle: float | None = None) -> list[ServiceState]:
    """Wait until all clients have ended, or the file has not grown for `idle` seconds. Return the clients.

    Raises: CommandFailed if one does not exist; TimedOut; OSError.
    """
    waiting = -1  # the number of running clients that was last reported
    reported: set[str] = set()
    has_looked_again = False
    watch = RunWatch(engine, project, reports_stalls=idle is None)
    growth = FileGrowth(project.output, time.monotonic())
    slow = {client.name for client in project.own_clients if has_default_rate(client.environment)}
    # Each poll inspects every service. Longer pauses in a large cluster leave the processors to its nodes.
    interval = POLL_INTERVAL * max(1, len(project.services) / 10)
    for _ in poll_for(deadline - time.monotonic(), interval):
        observed = engine.observe(project)
        clients = _find_clients(project, observed)
        running = [client for client in clients if client.state not in EXITED_STATES]
        has_exit_codes = has_looked_again or all(client.exit_code is not None for client in clients)
        is_over = any([_list_ended_nodes(project, observed), clients and not running and has_exit_codes])
        if is_over:
            _await_late_write(watch, observed, deadline)
        elif idle is not None:
            size = _measure_file(engine, project)
            now = time.monotonic()
            growth.note_size(size, now)
            is_over = now - growth.times[-1] > idle
        for statement in watch.take_news(observed, time.time(), is_last=is_over):
            print_progress(statement)
        if is_over:
            _end_wait(engine, project, observed, growth)
            return clients
        has_looked_again = not running  # the exit code of a process is known a moment after its end
        activity = f"Waiting for {f'{len(running)} of {len(clients)} clients' if clients else _name_end(idle)}"
        can_count = is_showing_steps() and not engine.hosts
        if can_count and (count := growth.count_messages()) is not None:
            activity += f"; the file has {plural(count, 'message')}"
        report_activity(activity, activity if len(running) != waiting else "")
        waiting = len(running)
        ready = [client.service for client in running if client.service in slow and _is_reachable(client)]
        slow.difference_update(ready)
        request_full_speed(engine, project, ready)
        idle_reasons = set(filter(None, map(not_working_reason, running)))
        for reason in sorted(idle_reasons - reported):
            print_progress(reason)
        reported = idle_reasons
    for statement in watch.take_news(observed, time.time(), is_last=True):
        print_progress(statement)
    raise _timeout_error(
        project, running, _name_end(idle), [*sorted(idle_reasons), *watch.summarize(observed, time.time())], watch
    )


def _find_clients(project: ComposeProject, observed: Sequence[ServiceState]) -> list[ServiceState]:
    """Return the states of the project's clients. Raises: CommandFailed if one does not exist, or if no service does."""
    seen = {service.service: service for service in observed}
    missing = [client for client in project.clients if client.name not in seen]
    if not observed and (rollback := describe_rollback(project)):
        print_note(rollback)
    if missing or not observed:
        raise no_such_service_error(project, (missing or project.nodes)[0].name)
    return [seen[client.name] for client in project.clients]


def _name_end(idle: float | None) -> str:
    """Return what is awaited if no client is known."""
    return "the nodes to exit (if they never do, add --idle 5)" if idle is None else "the file to stop growing"


def _list_ended_nodes(project: ComposeProject, observed: Sequence[ServiceState]) -> list[ServiceState]:
    """Return the nodes of a declared file if all have exited, so that nothing more can be written. Otherwise return none."""
    nodes = [each for each in observed if each.role == "node" and project.declared_file]
    return nodes if all(each.state in EXITED_STATES for each in nodes) else []


def _measure_file(engine: Engine, project: ComposeProject) -> int | None:
    """Return the size of the longest copy of the file, or None if its hosts cannot be reached. Raises: OSError."""
    if engine.hosts:
        return engine.hosts.measure_remote_output(project)
    return project.output.stat().st_size if project.output.exists() else 0


def _has_failed(client: ServiceState) -> bool:
    return client.state in EXITED_STATES and client.exit_code != 0


def _await_late_write(watch: RunWatch, observed: Sequence[ServiceState], deadline: float) -> None:
    """Give nodes that have written nothing a moment more, so that correct ones get no note about it."""
    wait_until(lambda: not watch.may_write_late(observed, time.time()), deadline - time.monotonic())


def _is_reachable(client: ServiceState) -> bool:
    return client.state == "running" and not client.problem


def _timeout_error(
    project: ComposeProject, running: Sequence[ServiceState], awaited: str, reasons: Sequence[str], watch: RunWatch
) -> TimedOut:
    names = ", ".join(f"{client.service} ({client.state})" for client in running[:4])
    if len(running) > 4:
        names += " …"
    hint = f"See {format_command(project.node_kind.progress_command)}, or wait longer with --timeout."
    if watch.is_stalled and not project.node_kind.is_built_in:  # that command would repeat what was just printed
        hint = "See above for how the services stand. If they are only slow, wait longer with --timeout."
    return TimedOut("\n".join([f"Timed out waiting for {names or awaited}.", *reasons]), watch.explain_outage() or hint)


def request_full_speed(engine: Engine, project: ComposeProject, names: Sequence[str]) -> None:
    """Ask running clients to send the rest of their messages at once, and report those that could not be asked."""
    if not engine.hosts:
        names = [name for name in names if not _leave_request(project.service(name))]
    if not names:
        return
    command = ["python", "-m", "node_runtime", "client", "full-speed"]
    results, errors = query_in_parallel(names, lambda name: engine.run_command(project, name, command, timeout=REQUEST_TIMEOUT))
    problems = {name: error.message for name, error in errors.items()}
    for name, result in results.items():
        if result.code != 0:
            problems[name] = result.stderr.decode(errors="replace").strip()
    if not problems:
        return
    for service in engine.observe(project):
        if service.service in problems and service.state not in EXITED_STATES:  # a client that has just finished is no problem
            print_progress(f"{service.service} continues at its default rate: {problems[service.service]}")


def _leave_request(client: Service) -> bool:
    """Try to ask a client from this machine. Commands would reach the clients at different times, and split their rounds."""
    with suppress_and_log(OSError, ConfigError):
        config = replace(LoadConfig.from_env(client.environment), shared_dir=str(client.shared_dir))
        if client.shared_dir is not None:
            config.full_speed_request.touch(exist_ok=False)  # which follows no link
            return True
    return False


def client_summary(clients: Sequence[ServiceState], last_output: Mapping[str, str], *, are_ours: bool = True) -> CommandResult:
    """Return a summary, and a line for each client that failed. `last_output` has the last line that each of those wrote.

    Only of votesync's own clients is it known that they exit with 0 when all messages are acknowledged.
    """
    failed = list(filter(_has_failed, clients))
    done = len(clients) - len(failed)
    noun = "services" if any(each.role == "node" for each in clients) else "clients"
    head = f"{done} of {len(clients)} {noun} finished{', all their messages acknowledged' if done and are_ours else ''}."
    failures = [_describe_failure(client, last_output.get(client.service, "")) for client in failed]
    rows = [{"service": client.service, "exit_code": client.exit_code, "ok": not _has_failed(client)} for client in clients]
    return CommandResult((head, *failures), rows, exit_code=1 if failed else 0)


def _describe_failure(client: ServiceState, last_line: str) -> str:
    """Describe how a client failed and how far it got. Its last line is an event, or the error that stopped it."""
    outcome = _SIGNAL_OUTCOMES.get(client.exit_code or 0, f"failed with exit code {client.exit_code}")
    with suppress_and_log(ValueError, TypeError, KeyError):
        progress = json.loads(last_line)
        counts = f"{progress['acked']} of {progress['of']} messages acknowledged, {progress['unknown']} unknown"
        return f"{client.service} {outcome}: {counts}."
    return f"{client.service} {outcome}: {last_line or 'no output'}"
