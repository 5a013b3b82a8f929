"""What a run without an overlap shows about one node writing at a time, and what to change. No I/O."""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from math import gcd

from votesync_cli.grading.grade.trial import SeenWrite, Trial
from votesync_cli.sections.reader import CriticalSection, explain_unusable_sections, find_overlaps

SPLIT_DELAY = 0.2  # seconds for which a writer is held while both sides of a cut answer
CALM_DELAY = 0.02  # the same in a phase that `stalls`
CLOCK_ERROR = 10_000  # microseconds by which a node's clock may differ from ours: some are updated only 100 times a second
NO_PROGRESS_REASON = "the run stopped making progress before it was tested"


def measure_tick(sections: Sequence[CriticalSection]) -> int:
    """Return the largest step that the printed times may have, in microseconds: 1,000 for milliseconds, at most a second."""
    moments = [moment for section in sections for moment in (section.start, section.end)]
    return gcd(1_000_000, *(later - first for first, later in pairwise(moments)))


def has_coarse_times(sections: Sequence[CriticalSection]) -> bool:
    """Return whether a node can be held in its section for `CALM_DELAY`, and still print the same time twice."""
    return len(sections) > 1 and measure_tick(sections) > CALM_DELAY * 1e6


def find_outside_writes(trial: Trial) -> list[SeenWrite]:
    """Return the writes during which certainly no node was in its section. The file does not say which node wrote.

    A section must not be missed because its ENTER is garbled by another thread, or still in a buffer. So only writes count that
    lie between two sections, and after which every node has printed more.
    """
    sections = trial.sections
    if explain_missing_sections(trial) or trial.enter_words > len(sections):
        return []
    last_entries = {section.node: section.start for section in sorted(sections)}
    known_until = min(last_entries.get(node, 0) for node in range(trial.nodes))
    margin = CLOCK_ERROR + measure_tick(sections)
    outside = []
    for write in trial.writes:
        earlier = [section for section in sections if section.start <= write.before + margin]
        have_left = all(section.has_left and section.end < write.after - margin for section in earlier)
        if earlier and have_left and write.before < known_until:
            outside.append(write)
    return outside


def was_held(sections: Iterable[CriticalSection], delay: float) -> bool:
    """Return whether a node stayed in its section for at least half of a delay in seconds. It may have come in the middle."""
    return any(section.end - section.start >= delay / 2 * 1e6 for section in sections)


def explain_weak_contest(trial: Trial, platform: str) -> str:
    """Say why a run with a slow file was less likely to find a faulty lock; "" if it was not, or has found one."""
    if has_coarse_times(trial.sections):
        return "The times after ENTER and LEAVE are so coarse that they hide most bugs of a lock. Print milliseconds or finer."
    is_broken = find_overlaps(trial.sections) or find_outside_writes(trial)
    if is_broken or explain_missing_sections(trial) or was_held(trial.sections, CALM_DELAY):
        return ""
    needs = "nodes that open the file each time, between ENTER and LEAVE" if platform == "linux" else "Linux"
    return f"No node could be slowed down in its critical section, so two writers were less likely to meet. That needs {needs}."


def explain_missing_sections(trial: Trial) -> str:
    """Say why the sections that the nodes printed could not have overlapped; "" if they could."""
    lines = (line for output in trial.outputs.values() for line in output.lines)
    return trial.section_ambiguity or explain_unusable_sections(trial.sections, lines)


def explain_untested_exclusion(trial: Trial) -> str:
    """Say why a run without an overlap does not show that the nodes' messages keep them apart; "" if it does."""
    entered = {section.node for section in trial.sections}
    has_written_without_entering = bool(trial.blocks) and not entered
    if trial.is_stuck and len(entered) < 2 and not has_written_without_entering:
        return NO_PROGRESS_REASON
    if missing := explain_missing_sections(trial):
        return missing
    # Nodes that stop when their network is cut do coordinate by messages, although not over the links.
    if trial.peer_messages == 0 and not any(split.has_stopped for split in trial.splits):
        return "the nodes sent each other nothing: coordinate by messages to the addresses in PEERS, not by a file lock"
    return ""


def explain_doubt(trial: Trial) -> str:
    """Say why the run looks as if the nodes' messages did not keep them apart, although none met; "" if it does not."""
    return _explain_quick_handovers(trial) or _explain_split(trial)


def _explain_quick_handovers(trial: Trial) -> str:
    """Say so if a node entered sooner after another one had left than a message could have told it; "" if none did."""
    if not trial.link_delay or not trial.peer_messages or explain_missing_sections(trial):
        return ""
    origin = trial.origin
    sections = sorted(section for section in trial.sections if section.has_left and section.start >= origin)
    limit = trial.link_delay * 1e6 - max(CLOCK_ERROR, measure_tick(trial.sections))
    if not any(first.node != later.node and later.start - first.end < limit for first, later in pairwise(sections)):
        return ""
    return (
        f"a node entered less than {trial.link_delay * 1000:g} ms after another one had left, although every message took "
        "that long. Enter only when a message has given the permission, and use no file lock"
    )


def _explain_split(trial: Trial) -> str:
    """Say why it is unknown whether nodes that wrote on both sides of a partition exclude each other; "" if none did.

    Nodes that really are separated cannot know of each other, so their sections overlap as soon as one lasts long enough.
    """
    split = next((split for split in trial.splits if not split.has_stopped), None)
    if split is None:
        return ""
    seen = "both sides of a partition kept writing"
    if missing := explain_missing_sections(trial):
        return f"{seen}; to see whether they met: {missing}"
    sections = [section for section in trial.sections if split.began <= section.start <= split.ended]
    if not was_held(sections, SPLIT_DELAY):
        return f"{seen}, and no node could be held in its critical section. Open the file each time, between ENTER and LEAVE"
    if split.is_network_cut:
        return f"{seen} without meeting, although their network was cut. Coordinate by messages, not by a file lock"
    remedy = split.cut_problem or "With --engine docker, other addresses are cut too."
    return (
        f"{seen} without meeting, so it may not have separated them. "
        f"Coordinate only over the addresses in PEERS, and not by a file lock. {remedy.removesuffix('.')}"
    )
