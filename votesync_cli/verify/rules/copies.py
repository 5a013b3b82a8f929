"""`copies`: of any two copies of the file, one is a prefix of the other (invariant 71), and none has become shorter.

The copies may grow while they are read.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO

from votesync_cli.verify.readers.quoting import join_names, locate_offset
from votesync_cli.verify.rules.rule_result import RuleResult, Violations
from votesync_cli.verify.verdict import Coverage

_CHUNK = 1024 * 1024


def check_copies(
    copies: Mapping[int, Path], limits: Mapping[int, int], synced_sizes: Mapping[int, int], *, is_final: bool, hint: str
) -> RuleResult:
    """Return the result of `copies`. `limits` has the size of a copy that is only the first part of its file.

    `synced_sizes` says how much each node has fsynced. A shorter copy is a violation if the evidence `is_final`. Otherwise it
    may have been collected earlier than the journal, and counts as missing. `hint` says how to restore it.

    Raises: OSError.
    """
    findings = Violations()
    sizes = dict.fromkeys(copies, 0)
    for node, path in copies.items():
        if path.exists():
            sizes[node] = limits.get(node, path.stat().st_size)
    max_size = max(sizes.values())
    with ExitStack() as stack:
        files: dict[int, BinaryIO] = {node: stack.enter_context(copies[node].open("rb")) for node in sizes if sizes[node]}
        for start in range(0, max_size, _CHUNK):
            chunks = {}
            for node, file in files.items():
                remaining = max(0, sizes[node] - start)
                chunks[node] = file.read(min(_CHUNK, remaining))
            _compare_chunks(chunks, start, files, findings)
    behind = [f"node {node}" for node, size in sizes.items() if size < max_size]
    detail = f"{len(sizes)} copies of the same size"
    if behind:
        detail = f"{len(sizes)} copies, behind: {join_names(behind)}"
    missing = []
    for node, path in copies.items():
        synced = synced_sizes.get(node, 0)
        if is_final and path.exists() and sizes[node] < synced:
            findings.add(f"the copy of node {node} is shorter than what that node has fsynced", hint=hint)
        elif not path.exists() or sizes[node] < synced:
            missing.append(f"node {node}")
    coverage = Coverage(len(copies) - len(missing), len(copies), "node")
    return RuleResult("copies", detail, findings, coverage, f"the copy of {join_names(missing)}")


def _compare_chunks(chunks: dict[int, bytes], start: int, files: dict[int, BinaryIO], findings: Violations) -> None:
    """Compare the copies' chunks at byte `start`. A copy that differs is reported once and removed from `files`."""
    while (index := _find_first_difference(list(chunks.values()))) is not None:
        byte_by_node = {node: chunk[index] for node, chunk in chunks.items() if len(chunk) > index}
        (common_byte, top_count), (_, second_count) = Counter(byte_by_node.values()).most_common(2)
        if top_count > second_count:
            deviating = [node for node, byte in byte_by_node.items() if byte != common_byte]
            predicate = "differs from the others" if len(deviating) == 1 else "differ from the others"
        else:  # a tie, so it is unknown which copy is right
            deviating = list(byte_by_node)
            predicate = "differ"
        subject = "copy" if len(deviating) == 1 else "copies"
        node_names = ", ".join(f"node {node}" for node in deviating)
        offset = start + index
        places = [locate_offset(files[node], offset, f"node {node}") for node in deviating]
        findings.add(f"the {subject} of {node_names} {predicate} at line {places[0].line}", *places, count=len(deviating))
        for node in deviating:
            del chunks[node]
            del files[node]


def _find_first_difference(chunks: Sequence[bytes]) -> int | None:
    """Return the first index at which two chunks have different bytes, or None if each is a prefix of the longest."""
    longest = max(chunks, key=len, default=b"")
    differences = []
    for chunk in chunks:
        if not longest.startswith(chunk):
            differences.append(next(index for index, byte in enumerate(chunk) if byte != longest[index]))
    return min(differences, default=None)
