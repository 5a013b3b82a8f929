"""The copy of a project on which `test` works. It lies in `.votesync`, because a snap's Docker cannot see /tmp."""

import contextlib
import os
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.engines.docker.tool_output import query_docker_tool
from votesync_cli.cluster.project.compose_reading import QUERY_TIMEOUT, find_current_compose
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, EnvironmentFault, UsageError
from votesync_cli.output.advice import format_command
from votesync_cli.support.system import change_owner, is_root

MAX_BYTES = 200 * 2**20
_OVERRIDE = "votesync-test.yml"
_NOT_COPIED = (STATE_DIR_NAME, ".git", ".venv")
_VARIABLES = {"PYTHONUNBUFFERED": "1", "PYTHONFAULTHANDLER": "1"}


class ComposeRefusal(CommandFailed):
    """Compose does not accept the project's files."""


def copy_files(project: ComposeProject, copy: Path) -> None:
    """Copy a project to a new directory. A file in the assignment's format starts empty. Raises: VotesyncError, OSError."""
    size = 0

    def choose_left_out(directory: str, names: list[str]) -> list[str]:
        nonlocal size
        paths = [Path(directory, name) for name in names]
        size += sum(path.lstat().st_size for path in paths)
        if size > MAX_BYTES:
            hint = _add_other_way("Move what the project does not need out of it.")
            raise UsageError(f"The project has more than {MAX_BYTES >> 20} MiB, and each run needs a copy.", hint)
        old = (project.shared_dir / HISTORY_DIR, None if project.declared_file else project.output)
        return [path.name for path in paths if path.name in _NOT_COPIED or path in old or path.is_socket() or path.is_fifo()]

    try:
        shutil.copytree(project.directory, copy, symlinks=True, ignore=choose_left_out)
    except shutil.Error as error:
        hint = _add_other_way("Make it readable, or move it out of the project.")
        raise EnvironmentFault(f"The project cannot be copied: {error.args[0][0][2]}.", hint) from error
    for path in (copy, *copy.rglob("*")) if is_root() else ():  # a container may run as the owner of the files
        original = (project.directory / path.relative_to(copy)).lstat()
        change_owner(path, original.st_uid, original.st_gid)


@contextlib.contextmanager
def enter_copy(project: ComposeProject, copy: Path, *files: str) -> Iterator[None]:
    """Make the copy the current project of votesync and of Compose, with these further compose files."""
    own = [
        os.path.relpath(file, project.directory) if file.is_relative_to(project.directory) else file for file in project.files
    ]
    variables = {"PWD": str(copy), "COMPOSE_PROJECT_NAME": copy.name, "COMPOSE_PATH_SEPARATOR": "\n"}
    before = dict(os.environ)
    os.environ.update(variables, COMPOSE_FILE="\n".join(map(str, [*own, *files])))
    try:
        with contextlib.chdir(copy):
            yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def read_config() -> dict[str, Any]:
    """Return the current project as Compose reads it. Raises: ComposeRefusal, EnvironmentFault."""
    if not (compose := find_current_compose()):
        raise EnvironmentFault("`test` needs Docker Compose 2 or newer.", "Install it, so that `docker compose version` works.")
    output = query_docker_tool([*compose, "config"], {}, QUERY_TIMEOUT)
    if output.has_failed:
        raise ComposeRefusal(f"Compose refuses the project: {' '.join(output.list_messages())}", "Correct the file.")
    return dict(yaml.safe_load(output.answer.replace("$$", "$")))


def prepare_copy(project: ComposeProject, copy: Path, config: Mapping[str, Any]) -> str:
    """Create what the services mount, and write an override file for the test. Return its name. Raises: UsageError, OSError."""
    output = copy / project.output.relative_to(project.directory)
    mounted = list(_list_mounted_paths(project, copy, config))
    for path in *mounted, *([] if project.declared_file else [output.parent, output]):
        if not os.path.lexists(path) and path.resolve().is_relative_to(copy.resolve()):
            # git drops an empty folder, and Docker would create one to which only root can write.
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch() if path == output else path.mkdir()
            path.chmod(0o666 if path == output else 0o777)
    unstarted = set(project.other_services).difference(project.needed_services)
    services = {
        name: {"environment": dict(_VARIABLES)} | ({"x-votesync": {"role": "client"}} if name in unstarted else {})
        for name in config["services"]
    }
    override: dict[str, Any] = {"services": services}
    for kind in "networks", "volumes":  # one with a fixed name would be that of the user's own containers
        names = {
            key: {"name": f"{copy.name}_{key}"} for key in config.get(kind, ()) if _has_fixed_name(config[kind][key], copy)
        }
        override |= {kind: names} if names else {}
    (copy / _OVERRIDE).write_text(yaml.safe_dump(override), "utf-8")
    return _OVERRIDE


def _list_mounted_paths(project: ComposeProject, copy: Path, config: Mapping[str, Any]) -> Iterator[Path]:
    """Yield the mounted paths inside the copy. Raises: UsageError if a service reaches something for which it has no copy."""
    for kind in "networks", "volumes":
        if external := [key for key, each in config.get(kind, {}).items() if (each or {}).get("external") or _is_bound(each)]:
            hint = _add_other_way("Let Compose create it for the project.")
            raise UsageError(f"A copy of the project would share the {kind[:-1]} {external[0]} with others.", hint)
    for name, service in config["services"].items():
        sources = [(mount.get("source", ""), mount.get("read_only")) for mount in service.get("volumes", ())]
        sources.append((service.get("build", {}).get("context", ""), True))
        for source, is_read_only in sources:
            if not os.path.isabs(source):
                continue
            if Path(source).resolve().is_relative_to(copy.resolve()):
                yield Path(source)
            elif not is_read_only or not os.path.exists(source) or Path(source).is_relative_to(project.state_dir):
                shown = os.path.relpath(source, copy) if Path(source).is_relative_to(project.directory.parent) else source
                hint = _add_other_way("Move it into the project, and name it by a relative path.")
                raise UsageError(f"{name} uses {shown}, which a copy of the project does not contain.", hint)


def _add_other_way(hint: str) -> str:
    return f"{hint} Or test the project in its place, with {format_command('chaos --kinds slow')}."


def _is_bound(volume: Mapping[str, Any] | None) -> bool:
    return "bind" in (volume or {}).get("driver_opts", {}).get("o", "")


def _has_fixed_name(resource: Mapping[str, Any] | None, copy: Path) -> bool:
    return not (resource or {}).get("name", copy.name).startswith(copy.name)
