"""Writes the files that a standalone project has besides its compose file. They are the user's, so none is ever replaced."""

import os
from pathlib import Path

lazy import jinja2

from node_runtime import __version__
from node_runtime.file_system import is_inside
from node_runtime.protocol.layout import SHARED_DIR_NAME, STATE_DIR_NAME
from votesync_cli.cluster.engines.docker.images.build_context import STANDALONE_DOCKERFILE
from votesync_cli.cluster.project.compose.file import template_file
from votesync_cli.cluster.project.compose.sources import FILE_NAMES
from votesync_cli.cluster.project.node_source import DOCKERFILE, PACKAGE, read_files, read_installed_source, read_source
from votesync_cli.cluster.project.project_files import (
    GITIGNORE,
    chown_to_invoking_user,
    make_directory,
    relative_to_cwd,
    translate_os_errors,
    write_file,
)
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import UsageError
from votesync_cli.output.advice import quote_word
from votesync_cli.output.progress import print_note, print_progress, print_warning

_README = "README.md"
_DOCKERIGNORE = f"""\
# The image gets only the Dockerfile and {PACKAGE}. Put further files that it needs into that directory.
*
!{DOCKERFILE}
!{PACKAGE}
**/__pycache__
**/.*
"""
_IGNORED_BY_GIT = (f"{STATE_DIR_NAME}/".encode(), f"{SHARED_DIR_NAME}/*".encode(), b"__pycache__/", b"/compose.yml.old")


def check_portable(project: ComposeProject) -> None:
    """Check that a clone of this project would run with Compose alone.

    Raises: UsageError.
    """
    if project.is_secured:
        raise UsageError(
            "A clone of a standalone project has no keys, so it cannot use TLS.", "Omit --tls, and add --insecure to --listen."
        )
    if not is_inside(project.directory / project.settings.get("node_dir", "."), project.directory):
        raise UsageError("The directory of --node is outside of the project.", f"Run the command in {project.directory}.")
    dockerfile = read_source(project.directory).get(DOCKERFILE)
    if dockerfile is not None and PACKAGE.encode() not in dockerfile:
        raise UsageError(
            f"{relative_to_cwd(project.directory / DOCKERFILE)} exists, and does not mention {PACKAGE}.",
            "Rename it, or use another directory.",
        )


def require_source(directory: Path) -> None:
    """Check that the source of a standalone project exists.

    Raises: UsageError.
    """
    if not (directory / PACKAGE).is_dir():
        raise UsageError(
            f"This project is standalone, but {relative_to_cwd(directory / PACKAGE)} is missing.",
            "Restore it, or repeat the command that generated this project, with all of its options.",
        )


def write_standalone_files(project: ComposeProject, directory: Path) -> None:
    """Write what `directory` lacks of the README, the Dockerfile, the node's source and the ignore files, and say so.

    Raises: EnvironmentFault.
    """
    if not any(directory.glob("[Rr][Ee][Aa][Dd][Mm][Ee]*")):
        write_file(directory / _README, _render_readme(project))
        print_progress(f"Wrote {_README}.")
    for name, text in ((DOCKERFILE, STANDALONE_DOCKERFILE), (".dockerignore", _DOCKERIGNORE)):
        if not os.path.lexists(directory / name):
            write_file(directory / name, text)
            print_progress(f"Wrote {name}.")
    _extend_gitignore(directory)
    _warn_of_missing_scripts(project, directory)
    source = read_installed_source()
    if not os.path.lexists(directory / PACKAGE):
        license_text = template_file("../LICENSE").read_bytes()
        _write_package(directory, {**source, f"{PACKAGE}/LICENSE": license_text})
        print_progress(f"Wrote {PACKAGE}, the source of the nodes and clients. It is yours to edit.")
    elif not source.items() <= read_source(directory).items():
        print_note(f"Kept your {PACKAGE}, which differs from votesync's. To replace it, move it away and repeat this.")


def _warn_of_missing_scripts(project: ComposeProject, directory: Path) -> None:
    """Warn of each Python file in the command of custom nodes that a clone would not have."""
    node_dir = directory / project.settings.get("node_dir", ".")
    words = () if project.nodes[0].runs_votesync else project.nodes[0].command
    for script in (word for word in words if word.endswith(".py") and " " not in word):
        if not ((node_dir / script).is_file() and is_inside(node_dir / script, directory)):
            print_warning(f"The nodes run {script}, which is not in this project. Copy it here first.")


def _render_readme(project: ComposeProject) -> str:
    """Return the README. It names no setting that a later `up` may change, such as the number of nodes."""
    text = template_file("standalone-readme.md.j2").read_text(encoding="utf-8")
    template = jinja2.Template(text, undefined=jinja2.StrictUndefined, trim_blocks=True, keep_trailing_newline=True)
    file_option = "" if project.file.name in FILE_NAMES else f" -f {quote_word(project.file.name)}"
    readme: str = template.render(
        name=project.name,
        version=__version__,
        compose=f"docker compose{file_option}",
        compose_file=project.file.name,
        node_command=project.settings.get("node"),
    )
    return readme


def _write_package(directory: Path, source: dict[str, bytes]) -> None:
    """Write the package under another name first, since a part of it would later count as the user's version."""
    draft = directory / f".{PACKAGE}.new"
    with translate_os_errors(draft):
        for name, data in source.items():
            file = draft / Path(name).relative_to(PACKAGE)
            make_directory(file.parent)
            file.write_bytes(data)
            chown_to_invoking_user(file)
        draft.rename(directory / PACKAGE)


def _extend_gitignore(directory: Path) -> None:
    """Append the patterns that `.gitignore` lacks, with the line endings that it has."""
    path = directory / GITIGNORE
    old = read_files(directory, [path]).get(GITIGNORE, b"")
    lines = [pattern for pattern in _IGNORED_BY_GIT if pattern not in old.splitlines()]
    if not lines:
        return
    if old and not old.endswith(b"\n"):
        lines.insert(0, b"")
    newline = b"\r\n" if b"\r\n" in old else b"\n"
    with translate_os_errors(path), path.open("ab") as file:
        file.writelines(line + newline for line in lines)
    if not old:
        chown_to_invoking_user(path)
    print_progress(f"{'Extended' if old else 'Wrote'} {GITIGNORE}.")
