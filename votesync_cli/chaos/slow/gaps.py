"""Says how well a run of `chaos --kinds slow` has tested the writers, and what the user can do about the rest. Does no I/O."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import permutations
from typing import NamedTuple

from votesync_cli.chaos.results import FaultRecord
from votesync_cli.chaos.shortage import Gap
from votesync_cli.chaos.slow.accesses import Update
from votesync_cli.chaos.slow.findings import describe_doubt, describe_finding
from votesync_cli.chaos.slow.lease import Lease, shows_one_waiter
from votesync_cli.chaos.slow.machine import SlowTest
from votesync_cli.chaos.slow.tracer import Tracer
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.result import plural
from votesync_cli.sections.reader import CriticalSection
from votesync_cli.verify.finding import Code, Finding, on_writers
from votesync_cli.verify.readers.quoting import join_names
from votesync_cli.verify.result.stored_facts import STILL_WRITING, ChaosFacts, Ending
from votesync_cli.verify.wording import make_clause

_LAST_STEPS = "The last steps of the two nodes were:"
_HARMLESS_OPENS = "That is correct only if your nodes open the file before their turn, or lock it with flock"
_WRITE_IN_TURN = "A node may write to this file only within its turn"
_READ_IN_TURN = "The nodes compute each write from what they have read, so they have to read within their turn"
_LEASE_LIMITS = "The test used a lease, which sees no reads, no renames, and no writes to a file that stays open."
_MISSED_CHANGE = "the file changed without a call that the test has traced, so a writer went untested"
_ONLY_NODES = "Let nothing but the nodes' own programs change the file during the test."
_READ_FIRST = "To decide, let each node read the file within its turn, just before it writes."
_PTRACE_REMEDY = "That fails under the tracer. LeakSanitizer does it at the exit, unless you set ASAN_OPTIONS=detect_leaks=0"
_SQLITE_TIMEOUT = "it has held nodes inside SQLite's lock, for which the others wait only until their timeout"
_SQLITE = "the file is an SQLite database, which lets one node write at a time, so the test learns nothing about your lock"


class Coverage(NamedTuple):
    """A test that has ended, and what has observed it. `names` has the display name of each node."""

    test: SlowTest
    project: ComposeProject
    names: Mapping[str, str]
    tracer: Tracer | None = None
    lease: Lease | None = None
    delays: Sequence[FaultRecord] = ()
    last_steps: tuple[tuple[str, str], ...] = ()  # of the two nodes of a finding or a doubt: time and node, and what
    has_awaited_download: bool = False
    has_file_changed: bool = True
    is_database: bool = False

    @property
    def has_missed_change(self) -> bool:
        """Whether the file has changed without a traced call."""
        return bool(self.tracer and self.tracer.has_missed_change)

    def list_rivals(self) -> list[str]:
        """Return the writers that could write at the same time as another one. If none could, return the busiest writer.

        A job that prepares the file has ended before the services that wait for it begin.
        """
        writers = sorted(self.test.history.writers, key=lambda node: -self.test.turns[node])
        services = {node: node.partition("#")[0] for node in writers}
        jobs = {node: self.project.dependencies.find_jobs([service]) for node, service in services.items()}
        pairs = [(a, b) for a, b in permutations(writers, 2) if services[a] not in jobs[b] and services[b] not in jobs[a]]
        return list(dict.fromkeys(first for first, _ in pairs)) or writers[:1]

    def count_tested_writes(self) -> Counter[str]:
        """Return how many writes of each node were held in such a way that a second writer would have shown."""
        is_blind = self.lease and (self.lease.is_ineffective or shows_one_waiter(self.lease.kernel))
        return Counter() if is_blind else +Counter({node: self.test.tested[node] for node in self.list_rivals()})

    def count_required_delays(self) -> int:
        """Return how many delays a result needs: one for each node, unless the whole program has fewer turns."""
        test = self.test
        has_seen_all = test.plan.starts_nodes and test.has_file_stopped and len(self.count_tested_writes()) > 1
        return min(len(self.names), test.turns.total()) if has_seen_all else len(self.names)


def judge_writers(
    coverage: Coverage, ending: Ending, shortage: Gap | None, sections: Sequence[CriticalSection], broken_rules: Collection[str]
) -> Finding:
    """Return two writers that were seen, or else how well the test would have shown them. A lease is named in any case."""
    finding = _judge_two_writers(coverage, sections, broken_rules) or _find_objection(coverage, ending)
    if shortage and not finding:
        finding = on_writers(Code.TOO_LITTLE_LOAD, shortage.fact, advice=shortage.remedy)
    finding = finding or _judge_coverage(coverage, list(_list_gaps(coverage, ending)))
    lease = coverage.lease
    if not lease or coverage.project.node_kind.is_built_in:
        return finding
    reason = coverage.tracer.problem if coverage.tracer else ""
    limits = _LEASE_LIMITS if lease.was_held or not lease.problem else ""
    return replace(finding, text=" ".join(filter(None, (f"{finding.text}.", reason, limits))).removesuffix("."))


def _judge_two_writers(
    coverage: Coverage, sections: Sequence[CriticalSection], broken_rules: Collection[str]
) -> Finding | None:
    """Return what the test has found. A lease shows only who opens the file, so that needs other evidence."""
    found = coverage.test.finding
    if found is None:
        return None
    text = describe_finding(found, coverage.names, [delay for delay in coverage.delays if not delay.skipped])
    if isinstance(found, Update):
        return on_writers(Code.LOST_UPDATE, f"{text}. {_READ_IN_TURN}", coverage.last_steps, _LAST_STEPS)
    if found.is_confirmed_by(sections) and not broken_rules:
        text = f"both nodes had printed ENTER: {text}"
    elif coverage.lease and {"order", "one-writer"}.isdisjoint(broken_rules):
        return on_writers(Code.POSSIBLE_TWO_WRITERS, f"{text}. {_HARMLESS_OPENS}", coverage.last_steps, _LAST_STEPS)
    return on_writers(Code.TWO_WRITERS, f"{text}. {_WRITE_IN_TURN}", coverage.last_steps, _LAST_STEPS)


def _find_objection(coverage: Coverage, ending: Ending) -> Finding | None:
    """Return what rules a "yes" out although no mistake is proven."""
    tested = coverage.count_tested_writes()
    untested = sorted(coverage.names.get(node, node) for node in coverage.list_rivals() if node not in tested)
    if coverage.is_database:
        return on_writers(Code.NO_EVIDENCE, _SQLITE, advice="To test that, let the nodes use a plain file.")
    if coverage.has_missed_change:
        return on_writers(Code.NO_EVIDENCE, _MISSED_CHANGE, advice=_ONLY_NODES)
    if doubt := coverage.test.doubt:
        return on_writers(
            Code.POSSIBLE_LOSS, describe_doubt(doubt, coverage.names), coverage.last_steps, _LAST_STEPS, _READ_FIRST
        )
    if tested and untested:
        remedy = "Raise --for." if ending in STILL_WRITING else "Let each node write several times during the test."
        text = f"{join_names(untested)} wrote too, but the test held none of those writes"
        return on_writers(Code.TOO_LITTLE_LOAD, text, advice=remedy)
    return None


def find_missing_delays(coverage: Coverage, facts: ChaosFacts) -> Gap | None:
    """Return why the file has grown after too few delays, if it has."""
    required = coverage.count_required_delays()
    starts_nodes = coverage.test.plan.starts_nodes
    if facts.tested >= required:
        return None
    if starts_nodes and not (facts.tested or facts.writes_by_node):
        gap = _explain_untested_writes(coverage)
        return Gap(f"writes were not tested. {gap.fact.removesuffix('.')}", gap.remedy)
    has_only_nodes = coverage.project.declared_file and not coverage.project.clients
    fact = f"the file grew after only {facts.tested} of the {required} delays that a verdict needs"
    if facts.ending == "finished" and not facts.tested:
        fact = f"the {'nodes' if has_only_nodes else 'clients'} had finished before the first delay"
    if facts.ending in STILL_WRITING:
        return Gap(fact, "Raise --for.")
    if coverage.has_awaited_download and not coverage.count_tested_writes():
        return Gap(fact, "The test had to wait for the download of an image. Add --fresh.")
    load = "a dozen writes" if has_only_nodes else "clients that send at least 20 messages, 0.5 s apart"
    start = "a project that is down" if has_only_nodes else "--fresh"
    return Gap(fact, f"The test needs {load}." if starts_nodes else f"The test needs {start}, and {load}.")


def _judge_coverage(coverage: Coverage, gaps: Sequence[Gap]) -> Finding:
    """Return how well the test would have shown two writers. That is a yes only if the writes of two nodes were compared."""
    tested = coverage.count_tested_writes()
    writes = tested.total()
    left_out = " ".join(gap.fact for gap in gaps).removesuffix(".")
    if not tested:
        code, text = Code.NO_EVIDENCE, ""
    elif len(tested) == 1:
        code, text = Code.NO_EVIDENCE, "no two writers could be compared"
    elif writes < coverage.count_required_delays():
        code, text = Code.TOO_LITTLE_LOAD, f"only {plural(writes, 'write')} could be tested"
    else:
        seen = "opened the file for writing" if coverage.lease else "came to write"
        code, text = Code.PASSED, f"in {plural(writes, 'tested write')} of {plural(len(tested), 'node')}, no second node {seen}"
    text = ". ".join(filter(None, (text, left_out))) if text else make_clause(left_out)
    return on_writers(code, text, advice=" ".join(gap.remedy for gap in gaps if gap.remedy))


def excuse_crashes(coverage: Coverage, crashed: Collection[str]) -> str:
    """Return a clause on how the test itself may have ended these services, or "".

    The first such crash ends the test, so the tracer may no longer see that another service uses ptrace too. If none has
    `crashed` yet, one may be about to.
    """
    tracing = coverage.tracer.tracing_services if coverage.tracer else set()
    if tracing.intersection(crashed or tracing):
        return f"{join_names(sorted(tracing))} tried to use ptrace. {_PTRACE_REMEDY}"
    return _SQLITE_TIMEOUT if coverage.is_database and coverage.test.turns else ""


def _list_gaps(coverage: Coverage, ending: Ending) -> Iterator[Gap]:
    """Yield sentences on what was not tested. The writes come first."""
    tested = coverage.count_tested_writes()
    if (coverage.lease and coverage.lease.problem) or not tested:
        gap = _explain_untested_writes(coverage)
        yield Gap(f"{'Later writes' if tested else 'Writes'} were not tested. {gap.fact}", gap.remedy)
    else:
        yield from _list_untested_writers(coverage, ending)
    if reasons := [delay.skipped for delay in coverage.delays if delay.skipped]:
        yield Gap(f"{plural(len(reasons), 'pause')} failed: {reasons[0]}")
    if count := coverage.test.plan.count_long_delays():
        remedy = f"let the {'clients send' if coverage.project.clients else 'nodes write'} more"
        remedy = "raise --for" if ending in STILL_WRITING else remedy
        yield Gap(f"The test ended before {count} of its longer delays.", f"To get the other delays too, {remedy}.")


def _list_untested_writers(coverage: Coverage, ending: Ending) -> Iterator[Gap]:
    writers = [coverage.names.get(node, node) for node in coverage.list_rivals()]
    if len(writers) == 1 and not coverage.project.node_kind.is_built_in:
        later = "If the other nodes write later, raise --for. " if ending in STILL_WRITING and len(coverage.names) > 1 else ""
        mounting = "" if len(coverage.names) > 1 else "mount the file in each node, and "
        remedy = f"To test the nodes' turns, {mounting}let each node write to the file itself within its critical section."
        yield Gap(f"Only {writers[0]} wrote to {coverage.project.output.name} while the nodes ran.", later + remedy)
    elif others := [name for node, name in coverage.names.items() if node not in coverage.test.tested]:
        yield Gap(f"No write of {join_names(others)} was tested.")


def _explain_untested_writes(coverage: Coverage) -> Gap:
    """Return why no write was held."""
    lease = coverage.lease
    if lease and lease.problem:
        return Gap(lease.problem)
    if lease and shows_one_waiter(lease.kernel):
        return Gap(f"Linux {lease.kernel} shows only one of the nodes that wait for a lease.", "Use Linux 5.13 or newer.")
    if coverage.has_awaited_download and ((lease and lease.was_held) or not coverage.has_file_changed):
        return Gap(f"The test began only after the download of the image {coverage.project.python_image}.", "Add --fresh.")
    if not coverage.has_file_changed and coverage.test.plan.starts_nodes:
        return Gap(
            f"No container wrote to {coverage.project.output.name}.", "Check that the nodes write to this file, or raise --for."
        )
    if not coverage.has_file_changed:
        return Gap("The file did not grow during the test.")
    if lease and coverage.tracer and coverage.test.history.writers:
        return Gap("The lease held none after the tracer had ended.")
    if coverage.test.history.writers or (lease and lease.was_held and not coverage.test.turns):
        return Gap("The test ended before it could hold one.")
    if not lease or lease.was_held:
        return Gap("The nodes may only have set the file up.", "Let each node write to it several times.")
    reason = "The file seems to stay open, and a lease can hold a write only while a node opens the file."
    remedy = "If your nodes keep it open, let them open it for each write, and close it afterwards."
    return Gap(reason, "" if coverage.project.node_kind.is_built_in else remedy)
