"""Drafts and saves the compose file. A file that somebody else wrote or edited is never lost."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from votesync_cli.common import Common
from votesync_cli.engines import choice
from votesync_cli.engines.context import compose_file, compose_sources, name_of
from votesync_cli.engines.docker.build_context import REPOSITORY, image_name, write_context
from votesync_cli.errors import ComposeFileError, EnvironmentFault, UsageError
from votesync_cli.progress import say
from votesync_cli.project.compose_file import Authorship, authorship, load, read_text, render
from votesync_cli.project.document import Document
from votesync_cli.project.journals import is_compacted, started_with
from votesync_cli.project.project_files import (
    give,
    make_directory,
    open_state_dir,
    person,
    user_of,
    using,
    write_file,
)
from votesync_cli.project.recovery import noted_generation
from votesync_cli.project.services import ComposeProject
from votesync_cli.project.spec import ClusterSpec, flag_of, spec_from
from votesync_cli.result import plural

_USER = re.compile(r'^  user: "(\d+):(\d+)"$', re.MULTILINE)

# What is asked for now ends what was asked for earlier and cannot go with it.
_ENDS = {"tls": "insecure", "insecure": "tls", "node": "copies", "node_image": "copies"}
OTHERS = {"edited": "was edited since votesync wrote it", "foreign": "was not written by votesync"}


@dataclass(frozen=True, slots=True)
class Draft:
    """The text of a compose file, what it describes, and whether it must be written. `whose` is the old file's author."""

    text: str
    project: ComposeProject
    write: bool
    whose: Authorship | None


def drafted(common: Common, options: Mapping[str, Any], *, force: bool, anew: bool = False, fresh: bool = False) -> Draft:
    """The compose file that fits the options. Missing options are taken from the existing file, or are the defaults if `anew`.

    `fresh`: the cluster starts over, so its first members are all of its nodes.

    Raises: UsageError where that would change a file that is not ours, ComposeFileError.
    """
    # Several hosts have no directory in common, and other machines reach their ports.
    on_hosts = {"copies": True, "listen": "0.0.0.0"} if common.engine in choice.ELSEWHERE else {}
    asked = {**on_hosts, **options}
    old, stored = _existing(compose_file(common), force=force, anew=anew)
    whose = authorship(old) if old is not None else None
    settings = {} if anew else stored
    if old is not None and whose in OTHERS and not force:
        different = sorted(name for name, value in asked.items() if settings.get(name) != value)
        changed = [flag_of(name) for name in different]
        if not anew and not changed:
            project = _parsed(common, old)
            _note_other_version(project)
            return Draft(old, project, False, whose)
        raise UsageError(
            f"{', '.join(changed) or 'This'} would replace {compose_file(common)}, which {OTHERS[whose]}.",
            "Use --force to replace it anyway (the old file is kept next to it), or name another file with --file.",
        )
    spec = _spec(common, settings, asked, _user(common, None if anew else old))
    state_dir = compose_file(common).parent / ".votesync"
    generation = max(spec.generation, noted_generation(state_dir))
    spec = replace(spec, first=None if fresh else _first(common, stored, spec), generation=generation)
    has_compacted = not fresh and is_compacted(state_dir)
    text = render(spec, is_compacted=has_compacted)
    project = _parsed(common, text)
    if project.exposed is not None and not project.is_secured:  # an override file may publish the ports, too
        text = render(spec, is_exposed=True, is_compacted=has_compacted)
        project = load(compose_sources(common), common.project, text)
    return Draft(text, project, text != old, whose)


def _note_other_version(project: ComposeProject) -> None:
    """An edited file keeps the name of its image, so running nodes look up to date whichever votesync started them."""
    if re.fullmatch(REPOSITORY + ":[0-9a-f]{12}", project.image) and project.image != (image := image_name(project.base_image)):
        say(f"note: {project.file.name} names the image of another votesync. To upgrade running nodes, set `image` to {image}.")


def _first(common: Common, stored: Mapping[str, Any], spec: ClusterSpec) -> int | None:
    """With how many nodes the cluster of these journals started, if it has, or had meanwhile, another number.

    The old file may describe a cluster that never ran, so that is asked of the journals. `stored` are the old file's settings.
    """
    started = None if spec.is_foreign else started_with(compose_file(common).parent / ".votesync")
    if started is None:
        return None
    if isinstance(first := stored.get("first"), int):
        return first
    return started if started != spec.nodes else None


def save_draft(draft: Draft) -> None:
    """Write the file, the image's build context and the directories, so that plain docker compose works with them too.

    Raises: EnvironmentFault.
    """
    path, project = draft.project.file, draft.project
    if draft.write:
        if draft.whose in OTHERS:
            kept = path.with_name(path.name + ".old")
            with using(kept):
                shutil.copyfile(path, kept)
                give(kept)
            say(f"Kept the old file as {kept.name}.")
        write_file(path.resolve(), draft.text)  # a link stays one
        say(f"{'Wrote' if draft.whose is None else 'Rewrote'} {path.name} ({plural(len(project.nodes), 'node')}).")
    if note := open_state_dir(project.state_dir):
        say(f"note: {note}")
    _make_certificates(project)
    for service in project.services:
        for mount in service.volumes:
            make_directory(mount.source, user_of(service))
    if project.build is not None and project.build.context == project.state_dir / "image":
        write_context(project.build.context)


def _make_certificates(project: ComposeProject) -> None:
    """The certificates that the services of the file want to find."""
    if any("TLS_CA" in service.environment for service in project.services):
        from votesync_cli.project.authority import authority_of  # here, since most clusters need none

        authority = authority_of(project)
        for node in project.nodes:
            authority.node(node.id)


def _existing(path: Path, *, force: bool, anew: bool) -> tuple[str | None, Mapping[str, Any]]:
    """The text of the existing file, and its settings. What is damaged and will be replaced is empty."""
    if not os.path.lexists(path):
        return None, {}
    text = ""
    try:
        text = read_text(path)
        settings = Document((path.name, text)).settings if text else {}
    except ComposeFileError:
        if force or (anew and text):
            return text, {}
        raise
    return text, {name: value.replace("$$", "$") if isinstance(value, str) else value for name, value in settings.items()}


def _user(common: Common, old: str | None) -> tuple[int, int]:
    """Whom the services run as: the user, who is root in the containers of a rootless engine. What an `old` file says stays."""
    user, match = person(), _USER.search(old or "")
    before = (int(match[1]), int(match[2])) if match is not None else None
    if before in {user, (0, 0)}:
        return before
    if user != (0, 0) and common.engine in {None, "auto", "docker"}:
        with contextlib.suppress(EnvironmentFault), contextlib.closing(choice.connect_docker()) as docker:
            return (0, 0) if docker.rootless else user
    return user


def _spec(common: Common, settings: Mapping[str, Any], asked: Mapping[str, Any], user: tuple[int, int]) -> ClusterSpec:
    base = os.environ.get("VOTESYNC_BASE_IMAGE")
    cluster = settings.get("cluster")
    name = cluster if isinstance(cluster, str) else name_of(common)[:63]
    asked = {"base_image": base, **asked} if base else asked
    ended = {_ENDS[option] for option, value in asked.items() if value and option in _ENDS}
    settings = {option: value for option, value in settings.items() if option not in ended}
    if not asked.keys().isdisjoint({"node", "node_image"}):  # another node: nothing of the one before applies
        asked = {**asked, "node_dir": _here(compose_file(common).parent.resolve())}
        settings = {name: value for name, value in settings.items() if name not in {"node", "node_image", "node_protocol"}}
    spec = spec_from(settings, asked, cluster=name, image="votesync-node:unnamed", uid=user[0], gid=user[1])
    return replace(spec, image=image_name(spec.base_image))


def _here(directory: Path) -> str:
    """This directory, where the command of `--node` works, as the compose file in `directory` names it."""
    here = Path.cwd()
    return f"./{here.relative_to(directory)}".removesuffix("/.") if here.is_relative_to(directory) else str(here)


def _parsed(common: Common, text: str) -> ComposeProject:
    project = load(compose_sources(common), common.project, text)
    for note in project.notes:
        say(f"note: {note}")
    return project
