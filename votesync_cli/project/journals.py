"""Whether a project's shared file and journals belong together, and how they are moved aside or removed.

Nodes refuse a shared file that is not theirs. Checking the same before anything starts gives one clear sentence instead of
five logs. A fresh start deletes nothing: it moves files aside and says where to.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from node_runtime import platform
from votesync_cli.errors import CheckFailed, EnvironmentFault
from votesync_cli.project.project_files import HISTORY, MARKS, MEMBERS, make_directory, using, write_file
from votesync_cli.project.recovery import RecoveryDir
from votesync_cli.project.services import JOURNAL_DIR, OUTPUT, ComposeProject, Service

REPLACED = b"replaced\n"  # in the mark of a journal that another one may replace (docs/decisions/0005)
LOCK = "lock"  # in the data directory; a running node has it locked


def check_journals(project: ComposeProject, *, up: bool = False, wait: bool = True) -> None:
    """Check that the nodes can continue with the existing files; `up`: the cluster is running, so `down` has to come first.

    Without `wait`, a minority may have lost their journals: the others can start, and `replace` needs them.

    Raises: CheckFailed if output.txt is not theirs, a journal is gone, or the journals are for another number of nodes.
    """
    if up and project.links is not None:
        return  # what foreign nodes keep, and whether they can go on with it, is up to them
    marks = _marked(project)
    output = project.output
    fresh = [node for node in project.nodes if _is_fresh(node)]
    down = "`votesync down`, then " if up else ""
    if output.is_file() and output.stat().st_size > 0 and not marks and len(fresh) == len(project.nodes):
        raise CheckFailed(
            f"{output} was not written by this cluster, or its journals were taken away.",
            f"Bring .votesync back (`git stash pop`, a backup). Or continue the file with `votesync recover`. Or run"
            f" {down}`votesync up --fresh`, which moves the file to output-<UTC time>.txt, or move it yourself.",
        )
    gone = [node for node in fresh if f"node_{node.id}" in marks]
    can_go_on = 2 * len(gone) < len(project.nodes) and project.links is None
    if gone and (wait or not can_go_on):
        replaced = ", ".join(["`votesync up --no-wait`", *(f"`votesync replace {node.id}`" for node in gone)])
        anew = f"run {down}`votesync up --fresh`, which moves the file aside."
        remedy = f"put a new node in its place: {replaced}. To start over, {anew}"
        if project.links is not None:
            remedy = anew
        elif not can_go_on:
            remedy = f"continue the file with what is left: `votesync recover`. To start over, {anew}"
        raise CheckFailed(
            f"The journal of {', '.join(node.name for node in gone)} is missing, but {output} was written with it.",
            f"Restore it under .votesync/data, or {remedy}",
        )
    members = _members(project)
    if members is not None and members != len(project.nodes) and len(fresh) < len(project.nodes) and not project.has_changed:
        raise CheckFailed(
            f"The journals belong to a cluster of {members} nodes, not {len(project.nodes)}.",
            f"Use --nodes {members}, or run {down}`votesync up --nodes {len(project.nodes)} --fresh` to start over.",
        )


def check_majority(project: ComposeProject, running: Collection[str]) -> None:
    """Check that a majority of the members will run, since nobody else can change the list of members.

    `running` are the nodes that run now, also those that the compose file no longer has. Raises: CheckFailed.
    """
    if not project.has_changed:
        return
    wanted = {node.name for node in project.nodes}
    left = {path.parent.name for path in (project.state_dir / "data").glob("*/state")} - wanted
    members, there = max(_members(project) or 0, len(wanted | left)), len(wanted | {*running})
    if 2 * there <= members:
        raise CheckFailed(
            f"The cluster has {members} nodes, and only a majority of them can change that: {there} are not enough.",
            f"Run `votesync up --nodes {members}`, then `votesync up --nodes {len(wanted)}`. If the other nodes are gone for"
            " good, see `votesync recover`. Or start over: add --fresh.",
        )


def check_free(project: ComposeProject, running: Collection[str]) -> None:
    """Check that no other project in this directory uses the journals of the nodes that are not `running`.

    They could not start then, and --fresh would move the journals away from under the other project.

    Raises: CheckFailed.
    """
    if not any(node.name not in running and _is_locked(node.data_dir) for node in project.nodes):
        return
    notes = (path.name.removeprefix("engine-") for path in project.state_dir.glob("engine-*"))
    others = sorted(name for name in notes if name != project.name)
    end = f"Run `votesync down -p {others[0]}` first" if others else "Stop it first"
    raise CheckFailed(
        f"Another cluster{f' ({others[0]})' if others else ''} is using the journals in this directory.",
        f"{end}, or use another directory.",
    )


def note_members(project: ComposeProject) -> None:
    """Record how many nodes the journals are for, and with how many the cluster started.

    Raises: EnvironmentFault.
    """
    now, first = len(project.nodes), project.settings.get("first")
    counts = [now, first if isinstance(first, int) else now]
    if _noted(project.state_dir) != counts:
        write_file(project.state_dir / "data" / MEMBERS, f"{counts[0]} {counts[1]}\n")


def forget_members(project: ComposeProject) -> None:
    """Where no node has a journal, the next cluster may have any number of nodes."""
    if project.nodes and all(map(_is_fresh, project.nodes)):
        with contextlib.suppress(OSError):
            (project.state_dir / "data" / MEMBERS).unlink()


def started_with(state_dir: Path) -> int | None:
    """With how many nodes the cluster started that the journals belong to; None if there was none."""
    return next(reversed(_noted(state_dir)), None)


def is_compacted(state_dir: Path) -> bool:
    """Whether a journal of the project has deleted its first rounds."""
    return any(state_dir.glob(f"data/*/{JOURNAL_DIR}/*.base"))


def frozen_outputs(project: ComposeProject) -> list[Path]:
    """Return the files that no node writes since the cluster has switched between one shared file and copies."""
    shared = project.shared_dir
    left = [shared / OUTPUT] if project.has_copies else sorted(shared.glob(f"node_*/{OUTPUT}"))
    return [path for path in left if path.is_file() and path not in project.outputs.values()]


def timestamp() -> str:
    """Now, for the names of files that are moved aside."""
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())


def move_aside(project: ComposeProject, stamp: str) -> tuple[str, ...]:
    """Move the shared file, the histories, the marks and the journals aside; returns a sentence for each.

    Raises: EnvironmentFault.
    """
    notes = []
    for old, new in _moves(project, stamp):
        try:
            if old.is_file() or (old.is_dir() and any(old.iterdir())):
                make_directory(new.parent)
                old.rename(new)
                notes.append(f"Moved {_short(old, project)} to {_short(new, project)}.")
        except OSError as error:
            raise EnvironmentFault(f"Cannot move {old} to {new}: {error.strerror}.", "Move it yourself.") from None
    return tuple(notes)


def remove_journals(project: ComposeProject) -> list[str]:
    """Remove the nodes' data directories, as far as they are inside the project's `.votesync`; returns their paths.

    Raises: EnvironmentFault.
    """
    inside = project.state_dir.resolve()
    directories = [*_data_dirs(project).values(), RecoveryDir(project).path]
    removed = [path for path in directories if path.exists() and inside in path.resolve().parents]
    for output in filter(Path.is_file, {project.output, *project.outputs.values()} if removed else ()):
        with using(output):
            platform.sync_path(output)  # nodes that were killed have not, and nothing could restore it any more
    for path in removed:
        with using(path):
            shutil.rmtree(path)
    return list(map(str, removed))


def _moves(project: ComposeProject, stamp: str) -> Iterator[tuple[Path, Path]]:
    shared, state = project.shared_dir, project.state_dir
    # All that the cluster before has left, which may have had more nodes, or copies of the file where this one has none.
    for output in sorted({shared / OUTPUT, *shared.glob(f"node_*/{OUTPUT}"), *project.outputs.values()}):
        yield output, output.with_name(f"output-{stamp}.txt")
    yield shared / HISTORY, shared / f"{HISTORY}-{stamp}"
    yield _marks(project), state / f"old-{stamp}" / "marks"
    yield state / "data" / MEMBERS, state / f"old-{stamp}" / MEMBERS
    yield RecoveryDir(project).path, state / f"old-{stamp}" / "recovery"
    for name, directory in _data_dirs(project).items():
        yield directory, state / f"old-{stamp}" / name


def _data_dirs(project: ComposeProject) -> dict[str, Path]:
    """The nodes' data directories, by service; also those of nodes that the compose file no longer has, if nobody uses them."""
    directories = (project.state_dir / "data").glob("cluster_sync_*") if project.nodes else ()
    left = {path.name: path for path in sorted(directories) if not _is_locked(path)}
    return left | {node.name: node.data_dir for node in project.nodes if node.data_dir is not None}


def _marks(project: ComposeProject) -> Path:
    return project.shared_dir / MARKS / project.cluster


def _marked(project: ComposeProject) -> set[str]:
    """The marks beside the shared file, such as `node_0`, without those of journals that another one may replace."""
    names = set[str]()
    for mark in _marks(project).glob("node_*[0-9]") if os.access(_marks(project), os.R_OK) else ():
        with contextlib.suppress(OSError):
            if mark.read_bytes() == REPLACED:
                continue
        names.add(mark.name)
    return names


def retire(project: ComposeProject, name: str, node: int) -> None:
    """Move the journal of a node that is no member any more aside: whoever comes to its place starts with an empty one.

    Raises: EnvironmentFault.
    """
    journal, old = project.state_dir / "data" / name, project.state_dir / f"old-{timestamp()}" / name
    mark = _marks(project) / f"node_{node}"
    with using(journal):
        if journal.exists():
            make_directory(old.parent)
            journal.rename(old)
    write_file(mark, REPLACED.decode())


def mark_recovered(project: ComposeProject, identities: Mapping[str, str]) -> None:
    """Let the marks name the journals of a recovered cluster, so that no old member starts on this file again (rule 111).

    `identities` are hexadecimal, by service. Raises: EnvironmentFault.
    """
    marks = {name: REPLACED.decode() for name in _marked(project)}
    for node in project.nodes:
        if node.name in identities:
            marks[f"node_{node.id}"] = f"{identities[node.name]}\n"
    for name, text in marks.items():
        write_file(_marks(project) / name, text)


def _is_fresh(node: Service) -> bool:
    """Whether a node has never used its data directory; if that cannot be read, it counts as used."""
    try:
        names = os.listdir(node.data_dir) if node.data_dir is not None else []
        return not (names if node.is_foreign else {"state", "journal"}.intersection(names))
    except FileNotFoundError:
        return True
    except OSError:
        return False


def _is_locked(directory: Path | None) -> bool:
    """Whether a running node uses this data directory."""
    if directory is None:
        return False
    with contextlib.suppress(FileNotFoundError, PermissionError), (directory / LOCK).open("rb") as lock:
        return not platform.lock(lock.fileno(), shared=True)
    return False


def _members(project: ComposeProject) -> int | None:
    return next(iter(_noted(project.state_dir)), None)


def _noted(state_dir: Path) -> list[int]:
    """What `note_members` has recorded."""
    try:
        return [int(word) for word in (state_dir / "data" / MEMBERS).read_text(encoding="ascii").split()]
    except (OSError, ValueError):
        return []


def _short(path: Path, project: ComposeProject) -> str:
    return str(path.relative_to(project.directory)) if path.is_relative_to(project.directory) else str(path)


def forget_marks(project: ComposeProject) -> None:
    """Without journals and without a shared file to protect, the marks would only prevent a new start."""
    if project.services and not (project.output.exists() and project.output.stat().st_size):
        shutil.rmtree(_marks(project), ignore_errors=True)
