"""Injects, lists and heals faults in the nodes' links, clocks and disks, and resolves roles such as `leader`."""

import math
import re
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from node_runtime.clock import steady_ticks
from node_runtime.net.faults.store import FAULTS_FILE, load_faults, remove_faults, save_missed_heals
from node_runtime.protocol.fault_kinds import FAULT_KINDS
from node_runtime.protocol.fault_tracker import list_faults
from node_runtime.protocol.faults import FaultRule, join_ids
from node_runtime.protocol.old_faults import UnnamedRules
from votesync_cli.chaos.fault_parser import ParsedFault, Request, parse_fault
from votesync_cli.cluster.deploy.recreation import Cause, find_recreation
from votesync_cli.cluster.engines.base import Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.node_status import (
    ask_node,
    no_links_error,
    no_response_reason,
    observe_nodes,
    query_after_election,
    wait_for_client_ports,
)
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.typed_names import join_display_names
from votesync_cli.errors import CommandFailed, UsageError
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.output.advice import ProjectFlags, format_command
from votesync_cli.result import CommandResult, PagePart, Table
from votesync_cli.support.majority import count_majority

RuleTest = Callable[[FaultRule], bool]

RESPONSE_TIMEOUT_S = 2.0  # seconds that a node may take to respond

_NAME = re.compile(r"[Nn]ode \d+\b|(?<![.-])[\w.-]*\w")  # within an argument such as `a,b->c`


@dataclass(frozen=True, slots=True)
class FaultDone:
    """The result of injecting or healing a fault.

    Attributes:
        text: The description of the fault for recorded runs and `--json`.
        applied: The ids of the nodes that were affected.
        unreached: For the name of each service that was not reached, the reason.
        page: The sentences that the command prints.
        seconds: After how many seconds the fault heals, or None if it does not heal by itself.
        changed: False if there was nothing to heal.
        replaced: The titles of the faults that the new one has ended.
    """

    text: str
    applied: tuple[int, ...]
    unreached: Mapping[str, str]
    page: tuple[str, ...] = ()
    seconds: float | None = None
    changed: bool = True
    replaced: tuple[str, ...] = ()

    @property
    def exit_code(self) -> int:
        """1 if no node was affected, otherwise 0."""
        return 0 if self.applied else 1

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield the object for `--json`."""
        row = {"fault": self.text, "nodes": list(self.applied), "for_s": self.seconds, "unreached": dict(self.unreached)}
        yield row | {"replaced": list(self.replaced)} if self.replaced else row


def inject_fault(
    engine: Engine, project: ComposeProject, words: Sequence[str], seconds: float | None, seed: int | None
) -> FaultDone:
    """Inject a fault into every running node, and say which faults it ends.

    A new partition replaces the previous one. A cut, or another fault without an amount, stays one fault if it is repeated, and
    lasts until the later of the two ends.

    Raises: UsageError, CommandFailed if the cluster allows no faults or a node refuses.
    """
    nodes = [node.id for node in project.nodes]
    words = join_display_names(words, project.all_service_names)
    words = [_NAME.sub(lambda name: project.to_service_name(name[0]), word) for word in words]
    parsed = parse_fault(words, nodes, lambda role: resolve_role(engine, project, role))
    _check_support(project, parsed.kind)
    new = FaultRule.parse(identify_requests(parsed)[0])
    # Listing the faults takes a request to each node, which a fault with an amount does not need: it never replaces another.
    earlier = _EarlierFaults({}, {}, {}) if new.amount_text else _find_replaced_faults(engine, project, new)
    is_active = False
    if earlier.rules and not new.groups:
        left = earlier.seconds_left
        outlasts_new = left is None or (seconds is not None and left >= seconds)
        seconds = left if outlasts_new else seconds
        is_active = outlasts_new and earlier.is_everywhere(new)
    if is_active:
        applied = tuple(node for node in new.nodes if node in earlier.running)
        unreached = earlier.unreached
    else:
        options: Request = {} if seed is None else {"seed": seed}
        if seconds is not None:
            options["for_ms"] = seconds * 1000
        requests = identify_requests(parsed, is_repeated=bool(earlier.rules))
        applied, unreached = send_to_all_nodes(engine, project, [request | options for request in requests])
    if FAULT_KINDS[parsed.kind].controls_timer:  # only the named nodes matter
        unreached = {name: why for name, why in unreached.items() if project.service(name).id in parsed.groups[0]}
    replaced = [] if is_active or not applied else [fault for fault, _ in list_faults(earlier.rules)]
    lines = _describe_injection(project, parsed, seconds, applied, unreached, is_active=is_active)
    lines += [f"That replaces {fault.title}{_describe_time_left(fault)}." for fault in replaced]
    lines += _describe_unreached(project, unreached)
    titles = tuple(fault.title for fault in replaced)
    return FaultDone(parsed.describe(), applied, unreached, tuple(lines), seconds, replaced=titles)


@dataclass(frozen=True, slots=True)
class _EarlierFaults:
    """The rules that a new fault would replace: for each `running` node, and as stopped nodes have `stored` them."""

    running: Mapping[int, Sequence[FaultRule]]
    stored: Mapping[int, Sequence[FaultRule]]
    unreached: dict[str, str]

    @property
    def rules(self) -> list[tuple[int, FaultRule]]:
        """Each rule with its node."""
        return [(node, rule) for node, rules in sorted({**self.running, **self.stored}.items()) for rule in rules]

    @property
    def seconds_left(self) -> float | None:
        """The time until the last of them ends, or None if one has no end."""
        longest = max(math.inf if rule.left_ms is None else rule.left_ms for _, rule in self.rules)
        return None if longest == math.inf else max(0.1, round(longest / 1000, 1))

    def is_everywhere(self, new: FaultRule) -> bool:
        """Return whether they are one fault, and each running node that the new one concerns has it."""
        concerned = [rules for node, rules in self.running.items() if node in new.nodes]
        return bool(concerned) and all(concerned) and len(list_faults(self.rules)) == 1


def _find_replaced_faults(engine: Engine, project: ComposeProject, new: FaultRule) -> _EarlierFaults:
    """Ask all nodes for the rules that a new fault would replace."""

    def select_replaced(rows_by_node: Mapping[int, Sequence[Mapping[str, Any]]]) -> dict[int, list[FaultRule]]:
        parsed = {node: map(FaultRule.parse, rows) for node, rows in rows_by_node.items()}
        return {node: [rule for rule in rules if rule.is_replaced_by(new)] for node, rules in parsed.items()}

    answers, unreached = _ask_running(engine, project, partial(_fetch_rules, engine, project))
    stored = read_stored_faults(project, engine.observe_with_hashes(project)) if unreached else {}
    return _EarlierFaults(select_replaced(answers), select_replaced(stored), unreached)


def _describe_injection(
    project: ComposeProject,
    parsed: ParsedFault,
    seconds: float | None,
    applied: Sequence[int],
    unreached: Mapping[str, str],
    *,
    is_active: bool,
) -> list[str]:
    """Return the lines that say what was injected, or that this fault `is_active` already."""
    duration = "" if seconds is None else f" for {seconds:g} s"
    titles = {node.id: node.display_name for node in project.nodes}
    text = parsed.describe(titles.__getitem__, ", ")
    if not applied:
        return ["No node accepted the fault."]
    if is_active:
        end = "has no end" if seconds is None else f"ends in {seconds:g} s"
        subject = text if parsed.kind == "cut" else f'fault "{text}"'
        return [f"The {subject} is already active, and {end}."]
    if parsed.kind == "partition":
        down = {node.id for node in project.nodes if node.name in unreached}
        return [f"Partitioned the cluster{duration}:", *_describe_partition(parsed, titles, down)]
    if parsed.kind == "cut":
        return [f"Cut {text.removeprefix('cut ')}{duration}."]
    if parsed.kind == "hold":
        held = "every node" if len(applied) == len(titles) else format_nodes(applied)
        end = duration or f" until {format_command('fault heal hold')}"
        return [f"Holding the election timer of {held}{end}."]
    if parsed.kind == "timeout":
        return [f"Made {format_nodes(applied)} time out."]
    return [f"Injected {text}{duration}."]


def _describe_time_left(fault: FaultRule) -> str:
    return "" if fault.left_ms is None else f", which would have ended {fault.expiry_text}"


def _check_support(project: ComposeProject, kind: str) -> None:
    """Make sure that the nodes can take this kind of fault.

    Raises: CommandFailed.
    """
    if not project.node_kind.has_admin_socket:
        raise no_links_error(project)
    if not allows_faults(project):
        raise CommandFailed(
            "Fault injection is off.", f"Turn it on with {format_command('up --faults')}; the cluster keeps its data."
        )
    if FAULT_KINDS[kind].controls_timer and not project.node_kind.is_built_in:
        raise CommandFailed(
            "votesync cannot control the election timers of your own nodes.",
            f"To make the others time out, cut a node off: {format_command('fault cut 0')}.",
        )


def allows_faults(project: ComposeProject) -> bool:
    """Return True if all nodes, or the links between them, allow faults to be injected."""
    if not project.node_kind.has_admin_socket:
        return False
    disturbed = (project.links,) if project.links else project.nodes
    return all(service.environment.get("FAULTS") in ("1", "true") for service in disturbed)


def _describe_partition(partition: ParsedFault, titles: Mapping[int, str], down: set[int]) -> Iterator[str]:
    """Yield a line for each side of a partition, and a warning if none has a majority of running nodes."""
    quorum = count_majority(len(titles))
    running_counts = [len({*group} - down) for group in partition.groups]
    for group, running_count in zip(partition.groups, running_counts, strict=True):
        names = ", ".join(titles[node] for node in group)
        yield f"  {names}: {'majority' if running_count >= quorum else 'no majority'}"
    if max(running_counts) < quorum:
        can_regain = any(len(group) >= quorum for group in partition.groups)
        remedy = f"{format_command('fault heal')}{', or until more nodes run' if can_regain else ''}"
        yield f"No side has {quorum} running nodes, so nothing can be decided until {remedy}."


def identify_requests(fault: ParsedFault, *, is_repeated: bool = False) -> list[Request]:
    """Return the requests of a fault that a person has named, with its identity and its title.

    A partition replaces earlier faults, and so does a fault that `is_repeated`.
    """
    details: Request = {"title": fault.describe()}
    if fault.kind == "partition" or is_repeated:
        details["replaces"] = True
    return add_identity(fault.kind, fault.requests, **details)


def add_identity(kind: str, requests: Sequence[Request], **details: object) -> list[Request]:
    """Return the requests of one fault, each with the same new `injection`, by which displays recognize that fault."""
    injection: dict[str, Any] = {"id": secrets.token_hex(6), **details}
    if kind == "partition":  # a single request isolates every node
        groups = [request["from"] for request in requests]
        injection["groups"] = groups if len(groups) > 1 else [[node] for node in groups[0]]
    else:
        injection["routes"] = [[request["from"], request["to"]] for request in requests if "to" in request]
    return [request | {"injection": injection} for request in requests]


def send_to_all_nodes(
    engine: Engine, project: ComposeProject, requests: Sequence[Request]
) -> tuple[tuple[int, ...], dict[str, str]]:
    """Send all requests to every running node. Return the affected nodes, and why others were not reached.

    If their fault `replaces` others, heal those after the new one is in place, so that a link that both cut never works in
    between.

    Raises: CommandFailed if a node refuses.
    """
    is_replaced: RuleTest | None = None
    if requests[0].get("injection", {}).get("replaces"):
        is_replaced = partial(FaultRule.is_replaced_by, new=FaultRule.parse(requests[0]))

    def ask(name: str) -> list[dict[str, Any]]:
        heal = _list_heal_requests(engine, project, name, is_replaced) if is_replaced else []
        return [ask_node(engine, project, name, dict(request), RESPONSE_TIMEOUT_S) for request in (*requests, *heal)]

    # A stopped node does not get the new fault. It loses a partition that has ended, but keeps a fault that is only repeated.
    is_partition = "groups" in requests[0].get("injection", {})
    answers, unreached = _ask_running(engine, project, ask, is_replaced if is_partition else None)
    affected = set()
    for node, replies in answers.items():
        for reply in replies:
            if reply.get("ok") is not True:
                name = project.find_service(str(node)).name
                raise CommandFailed(
                    f"{name} refused: {reply.get('error')}", f"See {format_command('fault --help', ProjectFlags())}."
                )
            if reply.get("applied") or reply.get("healed"):
                affected.add(node)
    return tuple(sorted(affected)), unreached


def _list_heal_requests(engine: Engine, project: ComposeProject, name: str, is_healed: RuleTest) -> list[Request]:
    """Return a request to heal each rule of a node that passes a test."""
    return [{"op": "heal", "id": row["id"]} for row in _fetch_rules(engine, project, name) if is_healed(FaultRule.parse(row))]


def _fetch_rules(engine: Engine, project: ComposeProject, name: str) -> list[Mapping[str, Any]]:
    """Ask a node for its active faults."""
    rules = ask_node(engine, project, name, {"op": "faults"}, RESPONSE_TIMEOUT_S).get("faults")
    if not isinstance(rules, list):
        return []
    return [rule for rule in rules if isinstance(rule, dict)]


def read_stored_faults(project: ComposeProject, observed: Sequence[ServiceState]) -> dict[int, list[Mapping[str, Any]]]:
    """Return the faults with which stopped nodes would start again, by node.

    A node that is recreated has none, so `observed` has to come from `observe_with_hashes`.
    """
    stopped = {service.service: service for service in observed if service.state == "exited"}
    stored: dict[int, list[Mapping[str, Any]]] = {}
    for node in project.nodes:
        service = stopped.get(node.name)
        if service is None:
            continue
        recreation = find_recreation(node, service)
        if recreation is not None and recreation.cause is not Cause.UNKNOWN:
            continue
        for request in load_faults(f"{node.data_dir}/{FAULTS_FILE}", steady_ticks(), service.container):
            rule = FaultRule.parse({**request, "left_ms": request.get("for_ms")})
            stored.setdefault(node.id, []).append(rule.to_json())
    return stored


def active_faults(engine: Engine, project: ComposeProject) -> CommandResult:
    """Return the faults of all nodes, including those that stopped nodes have stored."""
    answers, unreached = _ask_running(engine, project, lambda name: _fetch_rules(engine, project, name))
    stored = read_stored_faults(project, engine.observe_with_hashes(project))
    rules = [(node, rule) for node, answer in sorted((answers | stored).items()) for rule in answer]
    unreached = {name: why for name, why in unreached.items() if project.service(name).id not in stored}
    page: list[PagePart] = [fault_table(rules) if rules else "No active faults.", *_describe_unreached(project, unreached)]
    if stored:
        page.append(f"The faults of {format_nodes(sorted(stored))} are stored, and continue after the next start.")
    return CommandResult(page, [{"node": node, **rule} for node, rule in rules])


def fault_table(rules: Sequence[tuple[int, Mapping[str, Any]]]) -> Table:
    """Return a table with a row for each fault, and the nodes that apply it."""
    faults = list_faults((node, FaultRule.parse(row)) for node, row in rules)
    return Table(
        ("fault", "nodes", "ends"), tuple((fault.title, join_ids(nodes), fault.expiry_text) for fault, nodes in faults)
    )


def heal_nodes(engine: Engine, project: ComposeProject, kinds: Sequence[str]) -> FaultDone:
    """Heal all faults, or those of some kinds; it is not an error if there are none.

    Raises: UsageError for an unknown kind.
    """
    if unknown := [kind for kind in kinds if kind not in FAULT_KINDS]:
        raise UsageError(f"Unknown fault {unknown[0]!r}.", f"Use {', '.join(FAULT_KINDS)}, or omit it to heal all faults.")
    wanted = {"cut" if kind == "partition" else kind for kind in kinds}
    return _heal_rules(
        engine, project, ", ".join(kinds) or "all faults", (lambda rule: rule.kind in wanted) if wanted else _is_any
    )


def _is_any(_: FaultRule) -> bool:
    """Pass every rule. A node heals all of its rules with a single request."""
    return True


def heal_one_fault(engine: Engine, project: ComposeProject, identity: str, title: str) -> FaultDone:
    """Heal the fault whose injection has this id. A fault from `ctl fault` has no id, and is found by its title."""
    answers, _ = _ask_running(engine, project, lambda name: _fetch_rules(engine, project, name))
    old_rules = UnnamedRules()
    reports = [(node, FaultRule.parse(row)) for node, rows in answers.items() for row in rows]
    unnamed = [(rule, old_rules.identify(node, rule)) for node, rule in reports if rule.injection is None]
    titled = {rule for rule, identified in unnamed if identified.title == title}
    return _heal_rules(engine, project, title, lambda rule: rule.injection.id == identity if rule.injection else rule in titled)


def _heal_rules(engine: Engine, project: ComposeProject, subject: str, is_healed: RuleTest) -> FaultDone:
    """Heal the rules that pass a test, on running and on stopped nodes. `subject` names them."""

    def ask(name: str) -> list[Mapping[str, Any]]:
        heal_all: list[Request] = [{"op": "heal"}]
        requests = heal_all if is_healed is _is_any else _list_heal_requests(engine, project, name, is_healed)
        replies: list[dict[str, Any]] = [ask_node(engine, project, name, request, RESPONSE_TIMEOUT_S) for request in requests]
        return [rule for reply in replies for rule in reply.get("healed", ())]

    stored = read_stored_faults(project, engine.observe_with_hashes(project))
    answers, unreached = _ask_running(engine, project, ask, is_healed)
    for node, rules in stored.items():  # `_ask_running` has deleted them
        answers[node] = [rule for rule in rules if is_healed(FaultRule.parse(rule))]
        unreached.pop(project.find_service(str(node)).name, None)
    healed = tuple(sorted(answers))
    changed = any(answers.values())
    text = f"healed {subject}" if changed else "nothing to heal"
    sentence = f"{text[0].upper()}{text[1:]}." if healed else "No node is reachable."
    faults = list_faults((node, FaultRule.parse(row)) for node, rows in answers.items() for row in rows)
    # A partition consists of cuts, so each of the two words heals both.
    also = [f"That includes {fault.title}." for fault, _ in faults if is_healed is not _is_any and fault.name not in subject]
    return FaultDone(text, healed, unreached, (sentence, *also, *_describe_unreached(project, unreached)), changed=changed)


def _describe_unreached(project: ComposeProject, unreached: Mapping[str, str]) -> Iterator[str]:
    return (f"Skipped {node.display_name}: {unreached[node.name]}" for node in project.nodes if node.name in unreached)


def resolve_role(engine: Engine, project: ComposeProject, role: str) -> list[int]:
    """Return the nodes that have a role. Except for `all`, they are asked for their status.

    Raises: CommandFailed if there is none.
    """
    if role == "all" and project.nodes:
        return sorted(node.id for node in project.nodes)
    wait_for_client_ports(engine, project)
    nodes = query_after_election(engine, project, 1.0)
    matching = nodes_with_role(role, nodes)
    reports = [node.report for node in nodes if node.has_answered]
    if not matching and reports and all(report.role_name is None for report in reports):
        hint = "Name a node instead, or let the nodes answer `status` (docs/reference/node-contract.md)."
        raise CommandFailed(f"The nodes do not report which of them is the {role}.", hint)
    if not matching:
        raise CommandFailed(f"The cluster has no {role} right now.", f"Name a node instead, or see {format_command('status')}.")
    return matching


def nodes_with_role(role: str, nodes: Sequence[NodeStatus]) -> list[int]:
    """Return the nodes that have a role. `writer` is the leader if no node has a turn.

    `minority` is as many followers as may fail, and `majority` is all other nodes.
    """
    leaders = [node for node in nodes if node.report.role == "leader"]
    leader = max(leaders, key=lambda node: node.report.term or 0, default=None)
    # The leader first, then the others in their order.
    ranked = sorted((node.node for node in nodes), key=lambda node: leader is None or node != leader.node)
    quorum = count_majority(len(nodes))
    match role:
        case "all":
            return sorted(ranked)
        case "majority":
            return sorted(ranked[:quorum])
        case "minority":
            return sorted(ranked[quorum:])
    if leader is None:
        return []
    match role, leader.report.writer:
        case "follower", _:
            return [node.node for node in nodes if node.has_answered and node is not leader][:1]
        case "writer", int(writer):
            return [writer]
        case _:
            return [leader.node]


def _ask_running[T](
    engine: Engine, project: ComposeProject, ask: Callable[[str], T], is_healed: RuleTest | None = None
) -> tuple[dict[int, T], dict[str, str]]:
    """Call `ask` for each running node. Return the answers by node id, and why the others have none by service.

    A node that is down would restart with its stored faults, so those that pass `is_healed` are deleted from its disk. A
    paused node also has them in memory, and is left a note.
    """
    # The links to a node can be disturbed even while it is down.
    states = {node.service: node.state for node in observe_nodes(engine, project)}
    down = {
        name: f"{no_response_reason(state)}."
        for name, state in states.items()
        if state == "absent" or (state != "running" and project.node_kind.is_built_in)
    }
    for node in project.nodes:
        if is_healed is not None and node.name in down and node.data_dir is not None:
            path = f"{node.data_dir}/{FAULTS_FILE}"
            # Only the versions that store a title look for missed heals.
            ended = {rule.injection.id for rule in remove_faults(path, is_healed) if rule.injection and rule.injection.title}
            if ended and states[node.name] == "paused" and save_missed_heals(path, ended):
                down[node.name] += " What has ended now ends there when it runs again."
    answers, errors = query_in_parallel((node.name for node in project.nodes if node.name not in down), ask)
    unreached = down | {name: error.message for name, error in errors.items()}
    return {project.service(name).id: answer for name, answer in answers.items()}, unreached
