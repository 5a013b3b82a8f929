"""Tells the user how to give votesync a shared file: which one to declare, or what the project lacks for having one."""

import json
import os
import posixpath
import re
from collections.abc import Sequence
from itertools import chain, islice
from pathlib import Path

from node_runtime.file_system import file_size, find_relative_path, is_inside
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.declared_file import COMPANION_SUFFIXES, advise_on_shell_value
from votesync_cli.cluster.project.scripts import SCRIPT_SUFFIXES
from votesync_cli.cluster.project.services import OUTPUT_FILE, OUTPUT_VARIABLE, Service
from votesync_cli.output.advice import format_command
from votesync_cli.result import shorten_path
from votesync_cli.support.debug_log import suppress_and_log

_EXAMPLE_NAME = "visits.log"
_MAX_SEARCHED = 1000  # entries of a mounted directory
_MAX_SHOWN = 5
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "$": r"\$", "\n": r"\n", "\r": r"\r", "\t": r"\t"})


def advise_on_sharing(services: Sequence[Service], directory: Path, declared_file: Path | None = None) -> str:
    """Return the way to a shared file for these services, none of which can write the `declared_file`, if there is one."""
    files = list_shared_files(services, directory)
    parts = [advise_on_declaring(files, directory)] if files else []
    if not any(_has_container_written(path, directory) for path in files):  # a mounted file may be one that they only read
        parts.append(f"{'Otherwise, to' if files else 'To'} let votesync test whether your nodes take turns at a file:")
        steps = _list_missing_steps(services, directory, declared_file)
        parts += [f"{number}. {step}" for number, step in enumerate(steps, 1)]
    return "\n".join(filter(None, [advise_on_shell_value(), *parts]))


def advise_on_declaring(files: Sequence[Path], directory: Path) -> str:
    """Return how to declare one of these files, with a line for each."""
    which = "one of these files, add its" if files[1:] else "this file, add this"
    lines = [format_declaration(path, directory) for path in files]
    return "\n  ".join([f"If your nodes share {which} line to the end of {shorten_path(directory / '.env')}:", *lines])


def advise_on_naming(folder: Path, directory: Path) -> str:
    """Return how to declare a file in this folder, whose name votesync does not know."""
    env_file = shorten_path(directory / ".env")
    line = format_declaration(folder / _EXAMPLE_NAME, directory)
    return f"If your nodes share another file, add a line like this, with its path in the project, to {env_file}:\n  {line}"


def list_shared_files(services: Sequence[Service], directory: Path) -> list[Path]:
    """Return the files that these services are seen to share, the newest first.

    Either they mount such a file on its own, or a container has written it. The time of a change does not tell who has made it.
    """
    dockerfiles = {service.build.dockerfile_path for service in services if service.build}
    times: dict[Path, float] = {}
    for mount in _list_shared_mounts(services, directory):
        with suppress_and_log(OSError):  # a container may keep its files private
            entries = islice(chain(mount.glob("[!.]*"), mount.glob("[!.]*/[!.]*")), _MAX_SEARCHED)
            files = [mount] if _is_file(mount) else [path for path in entries if _has_container_written(path, directory)]
            files = [path for path in files if path not in dockerfiles and not _is_source(path)]
            files = [path for path in files if not _is_companion(path) and _is_shared(path, services, directory)]
            times |= {path: path.stat().st_mtime if path.exists() else 0.0 for path in files}
    return sorted(times, key=lambda path: (-times[path], path))[:_MAX_SHOWN]


def _has_container_written(path: Path, directory: Path) -> bool:
    """Return whether a file with content belongs to another user than the project does, or is the one of the assignment."""
    if not os.path.isfile(path) or not file_size(path):
        return False
    authors = {each.stat().st_uid for each in (directory, *directory.glob("*.y*ml")) if each.exists()}
    return path.stat().st_uid not in authors or path == directory / SHARED_DIR_NAME / OUTPUT_FILE


def _is_companion(path: Path) -> bool:
    """Return whether a file holds a part of a database that is beside it."""
    databases = (str(path).removesuffix(suffix) for suffix in COMPANION_SUFFIXES if path.name.endswith(suffix))
    return any(map(os.path.isfile, databases))


def _is_source(path: Path) -> bool:
    return path.suffix in (*SCRIPT_SUFFIXES, ".pl", ".pyc", ".c", ".yml", ".yaml") or path.name.startswith(".")


def _is_file(mount: Path) -> bool:
    """Return whether the source of a mount is a file. For one that does not exist yet, only the name can tell."""
    return os.path.isfile(mount) if os.path.exists(mount) else bool(mount.suffix)


def _list_shared_mounts(services: Sequence[Service], directory: Path) -> list[Path]:
    """Return the sources of the mounts that the services share, the innermost first."""
    sources = dict.fromkeys(mount.source for service in services for mount in service.volumes)
    shared = [path for path in sources if _is_shared(path, services, directory)]
    return sorted(shared, key=lambda path: -len(path.parts))


def _is_shared(path: Path, services: Sequence[Service], directory: Path) -> bool:
    """Return whether a path is in the project, and several containers can write it, or the only one that there is."""
    writers = sum(service.replicas for service in services if service.can_write(path))
    return is_inside(path, directory) and writers >= (2 if sum(service.replicas for service in services) > 1 else 1)


def _list_missing_steps(services: Sequence[Service], directory: Path, declared_file: Path | None) -> list[str]:
    """Return the steps that lead to a file which the nodes write, without those that the user has taken."""
    if folders := [path for path in _list_shared_mounts(services, directory) if not _is_file(path)]:
        file = folders[0] / (declared_file.name if declared_file else _EXAMPLE_NAME)
        path = next(filter(None, (service.find_path_of(file) for service in services)))
        steps = []
        who = f"If the nodes write no file in {posixpath.dirname(path)} yet, let each"
    else:
        file = declared_file or _choose_unmounted_folder(services, directory) / _EXAMPLE_NAME
        path = posixpath.join(_choose_free_target(services), file.name)
        steps = [_advise_on_mounting(services, directory, file, path)]
        who = "Let each node"
    code = f'with open({json.dumps(path, ensure_ascii=False)}, "a") as file: file.write("visit\\n")'
    steps.append(f"{who} append a line inside its critical section. In Python:\n     {code}")
    if file != declared_file:
        env_file = shorten_path(directory / ".env")
        steps.append(
            f"Name the file, by its path in the project, at the end of {env_file}:\n     {format_declaration(file, directory)}"
        )
    return [*steps, f"Run {format_command('chaos --kinds slow')}."]


def _advise_on_mounting(services: Sequence[Service], directory: Path, file: Path, path: str) -> str:
    """Return the step that lets the nodes see a file of the project at this path."""
    source, target = (file, path) if file.parent == directory else (file.parent, posixpath.dirname(path))
    mount = f"./{source.relative_to(directory).as_posix()}:{target}".replace("$", "$$")
    step = "Give each node this line in the compose file."
    if any(service.volumes or service.other_volumes for service in services):
        step += " If it has `volumes:` already, add the entry to that list."
    if any(service.other_volumes for service in services):
        step += " votesync cannot see a file in a named volume."
    return f"{step}\n     volumes: [{json.dumps(mount, ensure_ascii=False)}]"


def _choose_unmounted_folder(services: Sequence[Service], directory: Path) -> Path:
    """Return a folder for the file. A service that mounts it for another purpose, as a database does, would become a node."""
    sources = {mount.source for service in services for mount in service.volumes}
    return directory / ("visits" if directory / "data" in sources else "data")


def _choose_free_target(services: Sequence[Service]) -> str:
    """Return where to mount the folder. The target of a volume of Docker's is not always known."""
    return "/visits" if any(service.other_volumes or service.find_mount("/shared") for service in services) else "/shared"


def format_declaration(file: Path, directory: Path) -> str:
    """Return the line that declares a file, quoted as Compose reads it. Unlike a shell, it does not join quoted parts."""
    name = Path(find_relative_path(os.path.realpath(file), directory) or file).as_posix()
    value = name if re.fullmatch(r"[\w./+-]+", name) else f'"{name.translate(_ESCAPES)}"'
    return f"{OUTPUT_VARIABLE}={value}"
