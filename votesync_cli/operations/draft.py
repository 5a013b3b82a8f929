"""Drafts the compose file. A file that the user wrote or edited is never lost."""

import contextlib
import itertools
import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from pathlib import Path
from typing import Any

from node_runtime.file_system import file_size, find_relative_path
from node_runtime.protocol.config import DEMO_WINDOW_MS
from node_runtime.protocol.layout import SHARED_DIR_NAME, STATE_DIR_NAME
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import (
    compose_file_path,
    compose_sources,
    load_selected_project,
    make_empty_project,
    read_project,
    resolve_project_name,
)
from votesync_cli.cluster.engines.docker.compose_refusal import explain_with_compose
from votesync_cli.cluster.engines.docker.images.build_context import (
    STANDALONE_IMAGE,
    find_shared_name,
    image_name,
)
from votesync_cli.cluster.engines.existing import ExistingServices, find_existing_services
from votesync_cli.cluster.project.compose.assumed_roles import describe_assumed_roles
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import Authorship, authorship, read_text, render
from votesync_cli.cluster.project.compose.images import describe_different_images
from votesync_cli.cluster.project.compose.sources import DEFAULT_FILE, FILE_NAMES, ComposeSources
from votesync_cli.cluster.project.journals import find_marked_cluster, initial_member_count, is_compacted
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.node_kinds import names_custom_node
from votesync_cli.cluster.project.old_images import OLD_DEFAULT_BASE_IMAGE, explain_old_python
from votesync_cli.cluster.project.project_files import (
    invoking_user,
)
from votesync_cli.cluster.project.recovery import recorded_generation
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.cluster.project.spec import (
    BASE_IMAGE_VARIABLE,
    MAX_CLUSTER_NAME,
    OPTIONS,
    SETTINGS,
    ClusterSpec,
    build_spec,
    flag_of,
)
from votesync_cli.cluster.project.unmet_options import find_unmet_options
from votesync_cli.errors import ComposeFileError, EnvironmentFault, UsageError
from votesync_cli.evidence.runs import store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations import lost_settings
from votesync_cli.operations.lost_settings import LostFile
from votesync_cli.operations.rendering import render_project
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import Notice, is_showing_steps, print_note, print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_USER = re.compile(r'^  user: "(\d+):(\d+)"$', re.MULTILINE)

# Giving one of these options turns off the stored setting that conflicts with it.
_CONFLICTS = {"tls": "insecure", "insecure": "tls", "node": "copies", "node_image": "copies"}
# Remote hosts share no directory, and their ports must be reachable from other machines.
_REMOTE_OPTIONS = {"copies": True, "listen": "0.0.0.0"}
NOT_OURS = {"edited": "was edited since votesync wrote it", "foreign": "was not written by votesync"}


class ReplacementRefused(UsageError):
    """Options ask for another text than that of a file which the user wrote or edited."""


@dataclass(frozen=True, slots=True)
class ComposeDraft:
    """The text of a compose file, and the project it describes. `old_text` is in the file now, and `author` wrote that.

    `reset` has the old values of the options that went back to their defaults. `notices` say what becomes of the settings of
    a file that was lost.
    """

    text: str
    project: ComposeProject
    old_text: str | None
    author: Authorship | None
    reset: Mapping[str, Any] = field(default_factory=dict)
    notices: tuple[Notice, ...] = ()

    @property
    def needs_write(self) -> bool:
        """Whether the file has to be written."""
        return self.text != self.old_text

    @property
    def backup(self) -> Path:
        """Where a file that the user wrote or edited is kept when it is replaced."""
        return self.project.file.with_name(self.project.file.name + ".old")

    def choose_older_backup(self) -> Path:
        """Return a free name for the file that an earlier replacement has kept as `backup`."""
        paths = (Path(f"{self.backup}.{number}") for number in itertools.count(1))
        return next(path for path in paths if not os.path.lexists(path))


class Origin(Enum):
    """Where the settings come from that the options do not give."""

    SAME_OPTIONS = "the user's file, which `generate` keeps if it has the same options"
    USERS_FILE = "the file that the user wrote or edited, which stays as it is"
    DEFAULTS = "the defaults"
    EDITED_COPY = "the run's copy of an edited file that is lost"
    SERVICES = "the services whose file is lost"
    UNKNOWN = "a lost file that cannot be generated again"
    STORED = "the existing file, or the defaults without one"


@dataclass(frozen=True, slots=True)
class DraftFacts:
    """What was asked for, and what was found of the project."""

    options: Mapping[str, Any]
    requested: Mapping[str, Any]  # the options, and those that the engine or a standalone project implies
    old_text: str | None
    stored: Mapping[str, Any]  # the settings in that text
    force: bool = False
    from_defaults: bool = False
    fresh: bool = False
    lost: LostFile = field(default_factory=LostFile)
    edited_copy: str | None = None  # the text of the lost file, unless `force` asks for a generated one

    @property
    def author(self) -> Authorship | None:
        """Who wrote the existing file."""
        return None if self.old_text is None else authorship(self.old_text)

    @property
    def is_protected(self) -> bool:
        """Whether the existing file must not be replaced."""
        return self.author in NOT_OURS and not self.force

    @property
    def earlier_settings(self) -> Mapping[str, Any]:
        """The settings that the project has had. Empty if it is new."""
        return self.lost.settings or self.stored or self.lost.last_settings

    @property
    def is_pinned(self) -> bool:
        """Whether other settings go into a file beside the existing one."""
        return bool(self.stored.get("pinned"))


def draft_compose_file(
    global_options: GlobalOptions, options: Mapping[str, Any], *, force: bool, from_defaults: bool = False, fresh: bool = False
) -> ComposeDraft:
    """Return the compose file for these options, without writing it.

    Missing options are taken from the existing file, or from the defaults if `from_defaults` is set. If the file of an
    existing cluster is lost, they are taken from its services. With `fresh`, the cluster starts over, so all of its nodes are
    initial members.

    Raises: UsageError if that would change a file that the user wrote or edited; ComposeFileError.
    """
    facts = _gather_facts(global_options, options, force=force, from_defaults=from_defaults, fresh=fresh)
    if facts.author == "foreign" and facts.lost.services:  # generated nodes would wait for these as their members
        down = format_command("down", global_options.project_flags)
        _keep_file_without_peers(global_options, f"Their containers still exist: remove them with {down} first.")
    return _make_draft(global_options, facts)


def _gather_facts(
    global_options: GlobalOptions, options: Mapping[str, Any], *, force: bool, from_defaults: bool, fresh: bool
) -> DraftFacts:
    """Read the file. Look for what is left of a cluster only if that file is missing or not the cluster's."""
    is_remote = global_options.engine in selection.REMOTE_ENGINES
    requested = {**_REMOTE_OPTIONS, **options} if is_remote else dict(options)
    sources = compose_sources(global_options)
    old_text, stored = _read_existing(sources.main, force=force, from_defaults=from_defaults)
    if from_defaults and stored.get("standalone"):  # otherwise the user's source would silently stop running
        requested["standalone"] = True
    facts = DraftFacts(options, requested, old_text, stored, force=force, from_defaults=from_defaults, fresh=fresh)
    if facts.is_protected:
        return facts
    empty = make_empty_project(global_options)
    is_fallback = facts.is_pinned and _yields_to_default_file(global_options, sources)
    if fresh or not (lost_settings.has_run_from_other_file(empty) if is_fallback else not stored):
        return facts
    existing = ExistingServices() if from_defaults else find_existing_services(empty, global_options.engine)
    lost = lost_settings.find_lost_file(empty, existing, is_node_given=names_custom_node(requested))
    return replace(facts, lost=lost, edited_copy=None if force else lost.edited_text)


def choose_origin(facts: DraftFacts) -> Origin:
    """Return where the settings come from. The first case that applies wins. Nothing here reads or changes anything."""
    cases = (
        (facts.is_protected and facts.from_defaults, Origin.SAME_OPTIONS),
        (facts.is_protected, Origin.USERS_FILE),
        (facts.from_defaults, Origin.DEFAULTS),
        (facts.edited_copy and not facts.is_pinned, Origin.EDITED_COPY),
        (facts.lost.settings, Origin.SERVICES),
        (facts.lost.services and not facts.force, Origin.UNKNOWN),
    )
    return next((origin for applies, origin in cases if applies), Origin.STORED)


def _make_draft(global_options: GlobalOptions, facts: DraftFacts) -> ComposeDraft:
    match choose_origin(facts):
        case Origin.SAME_OPTIONS:
            return _keep_for_same_options(global_options, facts)
        case Origin.USERS_FILE:
            return _keep_users_file(global_options, facts, facts.requested)
        case Origin.DEFAULTS:
            return _render_draft(global_options, facts, {})
        case Origin.EDITED_COPY:
            return _restore_edited_copy(global_options, facts) or _make_draft(global_options, replace(facts, edited_copy=None))
        case Origin.SERVICES:
            return _render_draft(global_options, facts, facts.lost.settings)
        case Origin.UNKNOWN:
            path = compose_file_path(global_options)
            raise facts.lost.refuse(path.with_name(DEFAULT_FILE) if facts.is_pinned else path)
        case Origin.STORED:
            return _render_draft(global_options, facts, facts.stored)


def _keep_for_same_options(global_options: GlobalOptions, facts: DraftFacts) -> ComposeDraft:
    """Return an edited file as it is, if it was generated with exactly these options. Raises: UsageError otherwise."""
    path = compose_file_path(global_options)
    if facts.author == "foreign":
        up = format_command("up", global_options.project_flags)
        _keep_file_without_peers(global_options, f"To start them, run {up}. Or use another directory.")
    reset = _find_reset_settings(facts.stored, _make_spec(global_options, facts, {}), facts.requested)
    is_repeated = all(_is_stored(name, value, facts.stored) for name, value in facts.requested.items())
    if facts.author != "edited" or not is_repeated or reset:
        raise _refuse_to_replace(_format_flags(facts.options.keys() & OPTIONS), path, facts.old_text or "")
    draft = _keep_users_file(global_options, facts, facts.options)
    print_note(f"Kept your edits in {path.name}, which was generated with the same options.")
    return draft


def _keep_users_file(global_options: GlobalOptions, facts: DraftFacts, requested: Mapping[str, Any]) -> ComposeDraft:
    text = facts.old_text or ""
    project = _read_unchanged(global_options, text, facts.stored, requested, fresh=facts.fresh)
    return ComposeDraft(text, project, text, facts.author)


def _restore_edited_copy(global_options: GlobalOptions, facts: DraftFacts) -> ComposeDraft | None:
    """Return the copy of a lost file, or None if it does not describe the services or the options need another file."""
    text = facts.edited_copy or ""
    with suppress_and_log(ReplacementRefused, ComposeFileError):  # the copy may need a file that is gone too
        if facts.lost.is_described_by(load_project(compose_sources(global_options), global_options.project, text)):
            project = _read_unchanged(global_options, text, facts.lost.settings, facts.requested, fresh=False)
            note = "The compose file of the cluster was lost, so the copy in its run is used, which has your edits."
            return ComposeDraft(text, project, None, None, notices=(Notice("note", note),))
    return None


def _render_draft(global_options: GlobalOptions, facts: DraftFacts, settings: Mapping[str, Any]) -> ComposeDraft:
    """Return a generated file with the options merged into these `settings`, and print the notes and warnings for it."""
    sources = compose_sources(global_options)
    spec = _make_spec(global_options, facts, settings)
    text, project = render_project(sources, global_options.project, spec)
    if facts.is_pinned and text != facts.old_text:
        sources = replace(_choose_file_beside(global_options, sources), upgraded=project.upgraded_overrides)
        text, project = render_project(sources, global_options.project, replace(spec, pinned=False))
    _print_notes(project)
    _warn_of_overridden_options(project, spec, facts.requested)
    if spec.nodes != facts.stored.get("nodes") and (warning := describe_different_images(project)):
        print_warning(warning)
    reset = _find_reset_settings(facts.stored, spec, facts.requested) if facts.from_defaults else {}
    author = facts.author if project.file.exists() else None
    return ComposeDraft(
        text, project, facts.old_text, author, reset, tuple(facts.lost.describe_settings(spec, facts.requested))
    )


def _make_spec(global_options: GlobalOptions, facts: DraftFacts, settings: Mapping[str, Any]) -> ClusterSpec:
    """Merge the options into `settings`, with the name, the generation and the initial members of the project's data."""
    user = _service_user(global_options, None if facts.from_defaults else facts.old_text)
    spec = _build_spec(global_options, settings, facts.requested, user)
    if facts.requested.get("demo_rounds") is None:
        spec = replace(spec, demo_rounds=_has_demo_rounds(facts, spec))
    if facts.requested.keys().isdisjoint({"tls", "insecure"}) and _has_tls_by_default(facts, spec):
        spec = replace(spec, tls=True)
    directory = compose_file_path(global_options).parent
    generation = max(spec.generation, recorded_generation(directory / STATE_DIR_NAME))
    if facts.fresh:
        return replace(spec, first=None, generation=generation)
    name = None if "cluster" in settings else _find_cluster_name(directory)
    first = _initial_node_count(global_options, facts.lost.settings or facts.stored, spec)
    return replace(spec, cluster=name if isinstance(name, str) else spec.cluster, first=first, generation=generation)


def _has_tls_by_default(facts: DraftFacts, spec: ClusterSpec) -> bool:
    """Return whether the log is private: if it is new and has no demo clients, and from then on."""
    if spec.has_links or spec.standalone or spec.insecure:
        return False
    if earlier := facts.earlier_settings:
        follows_demo = facts.fresh and spec.client_count == 0 and earlier.get("clients") != 0
        return follows_demo or bool(earlier.get("tls"))
    return spec.client_count == 0 and not facts.lost.members


def _has_demo_rounds(facts: DraftFacts, spec: ClusterSpec) -> bool:
    """Return whether the demo clients' messages wait for each other: in a new project that is watched, and from then on.

    It stays on without these clients, where it delays nothing, because a change would restart the nodes and end all faults.
    """
    if spec.has_links or ("round_window_ms" in facts.requested and spec.round_window_ms < DEMO_WINDOW_MS):
        return False
    if earlier := facts.earlier_settings:
        return bool(earlier.get("demo_rounds"))
    return spec.client_count > 0 and spec.rate is None and "rate" not in facts.requested


def _read_unchanged(
    global_options: GlobalOptions, text: str, stored: Mapping[str, Any], requested: Mapping[str, Any], *, fresh: bool
) -> ComposeProject:
    """Return the project of a file that the user wrote or edited. An edit wins over an option that is only repeated.

    Raises: UsageError if an option asks for something new; ComposeFileError.
    """
    sources = compose_sources(global_options)
    try:
        project = load_selected_project(sources, global_options.project, text, starts_over=fresh)
    except ComposeFileError as error:
        if requested and not stored:  # the file describes something else than a cluster
            raise _refuse_to_replace(_format_flags(requested), sources.main, text) from None
        raise explain_with_compose(error, sources, global_options.project) from None
    _print_notes(project)
    if not requested:
        return project
    sizes = {"nodes": len(project.nodes), "clients": len(project.own_clients)}
    spec = _build_spec(global_options, {**stored, **sizes}, requested, invoking_user())
    unmet = _find_unmet_options(project, spec, requested)
    unmet_in_file = unmet
    if unmet and project.overrides:
        with suppress_and_log(ComposeFileError):  # the file may be incomplete without its overrides
            alone = load_project(replace(sources, files=(sources.main,), is_found=False), global_options.project, text)
            unmet_in_file = _find_unmet_options(alone, spec, unmet)
    if new := [name for name in unmet_in_file if not _is_repeated(name, requested[name], stored)]:
        refusal = _refuse_to_replace(_format_flags(new), sources.main, text)
        if project.node_kind.is_hand_written:  # a generated file would run other programs
            refusal.hint = f"It runs nodes of your own, so make the change in {sources.main.name} itself."
        raise refusal
    edit = f"an edit of {project.file.name}"
    _warn_of_unmet_options(project, unmet_in_file, [edit, *(file.name for file in project.overrides)])
    _warn_of_unmet_options(project, set(unmet).difference(unmet_in_file), [file.name for file in project.overrides])
    return project


def _keep_file_without_peers(global_options: GlobalOptions, hint: str) -> None:
    """Refuse to replace a file whose nodes are assumed."""
    try:
        project = read_project(global_options)
    except UsageError:  # `--force` is the way to replace a damaged file
        log_suppressed_error()
        return
    if project.has_assumed_roles:
        raise UsageError(
            f"{project.file.name} runs nodes of your own, so votesync does not replace it with a generated file.", hint
        )


def _is_repeated(name: str, value: object, stored: Mapping[str, Any]) -> bool:
    """Return whether a file was generated with this value of an option. The number of nodes has to be the real one."""
    return name != "nodes" and bool(stored) and _is_stored(name, value, stored)


def _is_stored(name: str, value: object, stored: Mapping[str, Any]) -> bool:
    """Return whether the stored settings have this value. One that they leave out has its default."""
    return bool(value == stored.get(name, SETTINGS[name].default))


def _refuse_to_replace(flags: str, path: Path, text: str) -> UsageError:
    author = authorship(text)
    hint = "Use --force to replace it anyway (the old file is kept next to it), or name another file with --file."
    if author == "foreign":
        hint = (
            "Edit it, or name another file with --file. "
            "--force replaces all of its services with generated ones (the old file is kept next to it)."
        )
    return ReplacementRefused(f"{flags or 'This'} would replace {path}, which {NOT_OURS[author]}.", hint)


def _format_flags(names: Iterable[str]) -> str:
    return ", ".join(map(flag_of, sorted(names)))


def _find_unmet_options(project: ComposeProject, spec: ClusterSpec, names: Iterable[str]) -> list[str]:
    """Return those of these options with which the project's services disagree."""
    wanted = load_project(ComposeSources((project.file,), {}), project.name, render(spec))
    return find_unmet_options(names, project, wanted)


def _warn_of_unmet_options(project: ComposeProject, names: Collection[str], causes: Sequence[str]) -> None:
    """Warn that one of the `causes` takes precedence over these options."""
    if names:
        cause = " or ".join(causes)
        size = f" The cluster has {plural(len(project.nodes), 'node')}." if "nodes" in names else ""
        print_warning(f"Not all services follow {_format_flags(names)}, because {cause} takes precedence.{size}")


def _warn_of_overridden_options(project: ComposeProject, spec: ClusterSpec, requested: Mapping[str, Any]) -> None:
    causes = [file.name for file in project.overrides]
    if spec.standalone and "base_image" in requested:
        causes.append(BASE_IMAGE_VARIABLE)
    if causes and requested:
        _warn_of_unmet_options(project, _find_unmet_options(project, spec, requested), causes)


def _yields_to_default_file(global_options: GlobalOptions, sources: ComposeSources) -> bool:
    """Return whether commands would find a compose.yml before the present main file."""
    is_named = global_options.file is not None or sources.environment.get("COMPOSE_FILE")
    return not is_named and FILE_NAMES.index(sources.main.name) > FILE_NAMES.index(DEFAULT_FILE)


def _choose_file_beside(global_options: GlobalOptions, sources: ComposeSources) -> ComposeSources:
    """Return the sources with compose.yml in place of a pinned file, if later commands will find that file first."""
    if not _yields_to_default_file(global_options, sources):
        return sources
    print_note(
        f"{sources.main.name} stays as it is. These settings go into {DEFAULT_FILE}, which takes precedence until you"
        f" delete it (docker-compose 1.29 needs -f {DEFAULT_FILE})."
    )
    return replace(sources, files=(sources.directory / DEFAULT_FILE, *sources.files[1:]))


def _find_reset_settings(stored: Mapping[str, Any], spec: ClusterSpec, requested: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored options that change although they were not given."""
    omitted = [name for name in stored if name in OPTIONS and name not in requested]
    return {name: stored[name] for name in omitted if stored[name] not in (getattr(spec, name), OPTIONS[name].default)}


def read_or_draft_project(global_options: GlobalOptions) -> tuple[ComposeProject, Mapping[str, Any]]:
    """Read the project. If only its data is left, draft one that fits the data, and also return the options for that.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    file = compose_file_path(global_options)
    shared_dir = file.parent / SHARED_DIR_NAME
    state_dir = file.parent / STATE_DIR_NAME
    outputs = [path for pattern in (OUTPUT_FILE, f"node_*/{OUTPUT_FILE}") for path in shared_dir.glob(pattern)]
    journal_count = len(StatePaths(state_dir).list_journal_owners())
    if os.path.lexists(file) or not (outputs or journal_count):
        return read_project(global_options), {}
    _, marker_count = find_marked_cluster(shared_dir) or ("", 0)
    longest = max(outputs, key=file_size, default=shared_dir / OUTPUT_FILE)
    has_copies = is_compacted(state_dir) or longest.parent != shared_dir
    options = {"nodes": max(marker_count, journal_count) or None, "copies": has_copies}
    return draft_compose_file(global_options, options, force=False).project, options


def read_last_run_settings(state_dir: Path) -> Mapping[str, Any]:
    """Return the settings of the cluster that ran last in a directory. Empty if no run is recorded."""
    return lost_settings.read_run_settings(store.latest_run(StatePaths(state_dir).runs))


def _find_cluster_name(directory: Path) -> object:
    """Return the name of the cluster whose data is in a directory, or None. The directory may have had another name."""
    state_dir = directory / STATE_DIR_NAME
    if marked := find_marked_cluster(directory / SHARED_DIR_NAME):
        return marked[0]
    return read_last_run_settings(state_dir).get("cluster") if StatePaths(state_dir).list_journal_owners() else None


def warn_of_other_version(engine: Engine, project: ComposeProject) -> None:
    """Print a note if an edited file names another version's image, and the engine has only that name to compare."""
    named = find_shared_name(project.image)
    if not engine.containers and named is not None and named != (current := image_name(project.base_image)):
        print_note(
            f"{project.file.name} names the image of another votesync."
            f" To upgrade running nodes, replace each {named} in it with {current}."
        )


def _initial_node_count(global_options: GlobalOptions, stored: Mapping[str, Any], spec: ClusterSpec) -> int | None:
    """Return the number of nodes that the cluster started with, or None if that number has never changed.

    The journals are consulted, because the old file may describe a cluster that never ran here. `stored` has the
    old file's settings.
    """
    if spec.has_links:  # custom nodes have no journals
        return None
    started = initial_member_count(compose_file_path(global_options).parent / STATE_DIR_NAME)
    has_changed = started != spec.nodes or started == stored.get("first")
    return started if has_changed else None


def _read_existing(path: Path, *, force: bool, from_defaults: bool) -> tuple[str | None, Mapping[str, Any]]:
    """Return the text and the settings of the existing file. A damaged file that will be replaced has no settings."""
    if not os.path.lexists(path):
        return None, {}
    text = ""
    try:
        text = read_text(path)
        settings = ComposeDocument((path.name, text)).settings if text else {}
    except ComposeFileError:
        if force or (from_defaults and text):
            log_suppressed_error()
            return text, {}
        raise
    return text, {name: value.replace("$$", "$") if isinstance(value, str) else value for name, value in settings.items()}


def _service_user(global_options: GlobalOptions, old_text: str | None) -> tuple[int, int]:
    """Return the uid and gid that the services run as: the user's, or root's inside the containers of rootless Docker.

    The old file's value is kept if it is one of these two. A restore asks Docker again, since it may be on another machine.
    """
    user = invoking_user()
    match = _USER.search(old_text or "")
    before = (int(match[1]), int(match[2])) if match is not None else None
    kept = before if before in {user, (0, 0)} else None
    if kept and not os.path.exists(StatePaths.of(compose_file_path(global_options).parent).restore):
        return kept
    if user != (0, 0) and global_options.engine in {None, "auto", "docker"}:
        with suppress_and_log(EnvironmentFault), contextlib.closing(selection.connect_docker()) as docker:
            return (0, 0) if docker.rootless else user
    return kept or user


def _build_spec(
    global_options: GlobalOptions, settings: Mapping[str, Any], requested: Mapping[str, Any], user: tuple[int, int]
) -> ClusterSpec:
    """Merge the requested options into the stored settings."""
    base = compose_sources(global_options).environment.get(BASE_IMAGE_VARIABLE)
    cluster = settings.get("cluster")
    name = cluster if isinstance(cluster, str) else resolve_project_name(global_options)[:MAX_CLUSTER_NAME]
    if base and not (settings.get("standalone") or requested.get("standalone")):  # a standalone file reads the variable itself
        requested = {"base_image": base, **requested}
    if requested.get("base_image") == OLD_DEFAULT_BASE_IMAGE:  # once it is in the file, it would stand for the default
        raise explain_old_python(OLD_DEFAULT_BASE_IMAGE, is_from_variable=base == OLD_DEFAULT_BASE_IMAGE)
    overridden = {_CONFLICTS[option] for option, value in requested.items() if value and option in _CONFLICTS}
    settings = {option: value for option, value in settings.items() if option not in overridden}
    if not requested.keys().isdisjoint({"node", "node_image"}):  # a new custom node: drop the old one's settings
        requested = {**requested, "node_dir": _working_directory_from(compose_file_path(global_options).parent.resolve())}
        settings = {name: value for name, value in settings.items() if name not in {"node", "node_image", "node_protocol"}}
    spec = build_spec(settings, requested, cluster=name, image="votesync-node:unnamed", uid=user[0], gid=user[1])
    return replace(spec, image=STANDALONE_IMAGE if spec.standalone else image_name(spec.base_image))


def _working_directory_from(directory: Path) -> str:
    """Return the current directory, where the `--node` command runs, as a path for the compose file in `directory`."""
    relative = find_relative_path(Path.cwd(), directory)
    return str(Path.cwd()) if relative is None else f"./{relative}".removesuffix("/.")


def _print_notes(project: ComposeProject) -> None:
    omitted = list(project.start_notes)
    if is_showing_steps() and project.has_assumed_roles and _has_roles_of_last_run(project):  # the steps show the roles
        omitted.append(describe_assumed_roles(project.services, project.declared_file))
    for note in project.notes:
        if note not in omitted:
            print_note(note)


def _has_roles_of_last_run(project: ComposeProject) -> bool:
    """Return whether the last run had the same nodes, and as many clients. Without any client, the roles remain in doubt."""
    runs = store.project_runs(project)
    if not runs or not project.clients:
        return False
    last = runs[-1]
    has_same_size = (last.nodes, last.clients) == (len(project.nodes), len(project.clients))
    return has_same_size and last.node_names == project.name_recorded_nodes()
