"""Says what a run of `chaos --kinds slow` has not tested, why, and what the user can do about it. Does no I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import permutations
from typing import NamedTuple

from votesync_cli.chaos.lease import Lease, shows_one_waiter
from votesync_cli.chaos.results import FaultRecord
from votesync_cli.chaos.slow_findings import describe_doubt
from votesync_cli.chaos.slow_machine import SlowTest
from votesync_cli.chaos.tracer import Tracer
from votesync_cli.cluster.project.dependencies import DependencyGraph
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.result import plural
from votesync_cli.verify.answers import Code, Finding, Question
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.run_facts import STILL_WRITING, Ending

_LEASE_LIMITS = "The test used a lease, which sees no reads, no renames, and no writes to a file that stays open."
_MISSED_CHANGE = (
    "the file changed without a call that the test has traced, so a writer went untested."
    " Let nothing but the nodes' own programs change the file during the test"
)
_PTRACE_REMEDY = "That fails under the tracer. LeakSanitizer does it at the exit, unless you set ASAN_OPTIONS=detect_leaks=0"
_SQLITE_TIMEOUT = "it has held nodes inside SQLite's lock, for which the others wait only until their timeout"
_SQLITE = (
    "the file is an SQLite database, which lets one node write at a time by itself, so the test learns nothing about your lock."
    " To test that, let the nodes use a plain file"
)


class Coverage(NamedTuple):
    """A test that has ended, and what has observed it. `names` has the display name of each node."""

    test: SlowTest
    tracer: Tracer | None
    lease: Lease | None
    has_awaited_download: bool
    has_file_changed: bool
    names: Mapping[str, str]
    dependencies: DependencyGraph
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
        jobs = {node: self.dependencies.find_jobs([service]) for node, service in services.items()}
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


def list_objections(coverage: Coverage, ending: Ending, last_steps: Sequence[tuple[str, str]]) -> Iterator[Finding]:
    """Yield what rules a "yes" out although no mistake is proven. The `last_steps` are those of the test's doubt."""
    tested = coverage.count_tested_writes()
    untested = sorted(coverage.names.get(node, node) for node in coverage.list_rivals() if node not in tested)
    if coverage.is_database:
        yield Finding.of(Question.WRITERS, Code.NO_EVIDENCE, _SQLITE)
    elif coverage.has_missed_change:
        yield Finding.of(Question.WRITERS, Code.NO_EVIDENCE, _MISSED_CHANGE)
    elif doubt := coverage.test.doubt:
        yield Finding.of(Question.WRITERS, Code.POSSIBLE_LOSS, describe_doubt(doubt, coverage.names), last_steps)
    elif tested and untested:
        remedy = "Raise --for" if ending in STILL_WRITING else "Let each node write several times during the test"
        text = f"{join_names(untested)} wrote too, but the test held none of those writes. {remedy}"
        yield Finding.of(Question.WRITERS, Code.TOO_LITTLE_LOAD, text)


def excuse_crashes(coverage: Coverage, crashed: Collection[str]) -> str:
    """Return a clause on how the test itself may have ended these services, or "".

    The first such crash ends the test, so the tracer may no longer see that another service uses ptrace too.
    """
    tracing = coverage.tracer.tracing_services if coverage.tracer else set()
    if not tracing.isdisjoint(crashed):
        return f"{join_names(sorted(tracing))} tried to use ptrace. {_PTRACE_REMEDY}"
    return _SQLITE_TIMEOUT if coverage.is_database and coverage.test.turns else ""


def list_gaps(coverage: Coverage, project: ComposeProject, delays: Sequence[FaultRecord], ending: Ending) -> Iterator[str]:
    """Yield sentences on what was not tested. The writes come first."""
    tested = coverage.count_tested_writes()
    lease = coverage.lease
    has_finding = bool(coverage.test.finding)
    if (lease and lease.problem) or not (tested or has_finding):
        yield f"{'Later writes' if tested else 'Writes'} were not tested. {_explain_untested_writes(coverage, project)}"
    elif not has_finding:
        yield from _list_untested_writers(coverage, project, ending)
    if reasons := [delay.skipped for delay in delays if delay.skipped]:
        yield f"{plural(len(reasons), 'pause')} failed: {reasons[0]}"
    if count := coverage.test.plan.count_long_delays():
        remedy = f"let the {'clients send' if project.clients else 'nodes write'} more"
        remedy = "raise --for" if ending in STILL_WRITING else remedy
        yield f"The test ended before {count} of its longer delays. To get those too, {remedy}."


def describe_lease(coverage: Coverage, project: ComposeProject) -> str:
    """Return sentences on why the user's nodes were not traced to the end, and what was used instead; "" if they were."""
    lease = coverage.lease
    if not lease or project.node_kind.is_built_in:
        return ""
    reason = coverage.tracer.problem if coverage.tracer else ""
    return f"{reason} {'' if lease.problem and not lease.was_held else _LEASE_LIMITS}".strip()


def _list_untested_writers(coverage: Coverage, project: ComposeProject, ending: Ending) -> Iterator[str]:
    test = coverage.test
    writers = [coverage.names.get(node, node) for node in coverage.list_rivals()]
    if len(writers) == 1 and not project.node_kind.is_built_in:
        yield f"Only {writers[0]} wrote to {project.output.name} while the nodes ran."
        if ending in STILL_WRITING and len(coverage.names) > 1:
            yield "If the other nodes write later, raise --for."
        mounting = "" if len(coverage.names) > 1 else "mount the file in each node, and "
        yield f"To test the nodes' turns, {mounting}let each node write to the file itself within its critical section."
    elif others := [name for node, name in coverage.names.items() if node not in test.tested]:
        yield f"No write of {join_names(others)} was tested."


def _explain_untested_writes(coverage: Coverage, project: ComposeProject) -> str:
    """Return why no write was held, and the remedy if one is known."""
    lease = coverage.lease
    if lease and lease.problem:
        return lease.problem
    if lease and shows_one_waiter(lease.kernel):
        return f"Linux {lease.kernel} shows only one of the nodes that wait for a lease. Use Linux 5.13 or newer."
    if coverage.has_awaited_download and ((lease and lease.was_held) or not coverage.has_file_changed):
        return f"The test began only after the download of the image {project.python_image}. Add --fresh."
    if not coverage.has_file_changed and coverage.test.plan.starts_nodes:
        return f"No container wrote to {project.output.name}. Check that the nodes write to this file, or raise --for."
    if not coverage.has_file_changed:
        return "The file did not grow during the test."
    if lease and coverage.tracer and coverage.test.history.writers:
        return "The lease held none after the tracer had ended."
    if coverage.test.history.writers or (lease and lease.was_held and not coverage.test.turns):
        return "The test ended before it could hold one."
    if not lease or lease.was_held:
        return "The nodes may only have set the file up. Let each node write to it several times."
    reason = "The file seems to stay open, and a lease can hold a write only while a node opens the file."
    if project.node_kind.is_built_in:
        return reason
    return f"{reason} If your nodes keep it open, let them open it for each write, and close it afterwards."
