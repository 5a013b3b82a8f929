"""The build context of the node image (a Dockerfile and the node's code), and the image name that is derived from it.

The context is complete: with it and a base image, `docker build` needs no network, so the project's directory can be copied to
another machine. The image name contains a hash of the content and of the base image's name. An image of that name is up to
date, and projects with different base images do not replace each other's.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from pathlib import Path

import node_runtime
from node_runtime.file_system import ignore_refusal
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, make_directory, translate_os_errors

REPOSITORY = "votesync-node"
CONTENT_LABEL = "io.votesync.content"
NO_PYTHON_EXIT_CODE = 78  # exit code of the build step that looks for a suitable Python

_HASH_PLACEHOLDER = "@content@"

# Some images have only `python3`, some only `python`, which may be 2.7 in an old image. The symlink makes `python` in the
# compose file's commands mean the right one. PATH is written out because an imported image may have none to extend.
_DOCKERFILE = f"""\
# Written by votesync: the image of one node. Any image with Python 3.11 or newer will do as its base.
ARG BASE_IMAGE=python:3.12-slim
FROM ${{BASE_IMAGE}}
USER root
RUN for python in python3 python; do \\
      if $python -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then \\
        mkdir -p /opt/votesync/bin && \\
        ln -s "$($python -c 'import sys; print(sys.executable)')" /opt/votesync/bin/python && \\
        exit 0; \\
      fi; \\
    done; \\
    echo "votesync: the base image has no Python 3.11 or newer" >&2; exit {NO_PYTHON_EXIT_CODE}
# The official Python images have no bytecode, so a read-only container would compile the standard library at every start.
RUN /opt/votesync/bin/python -m compileall -q -x '/(site-packages|dist-packages|tests?|idlelib|lib2to3|tkinter|turtledemo)/' \\
    "$(/opt/votesync/bin/python -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
COPY node_runtime /opt/votesync/node_runtime
RUN chmod -R a+rX /opt/votesync && \\
    /opt/votesync/bin/python -m compileall -q --invalidation-mode unchecked-hash /opt/votesync/node_runtime
ENV PATH=/opt/votesync/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \\
    PYTHONPATH=/opt/votesync PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
WORKDIR /opt/votesync
LABEL {CONTENT_LABEL}="{_HASH_PLACEHOLDER}"
USER 65534:65534
ENTRYPOINT []
CMD ["python", "-m", "node_runtime", "node"]
"""


def context_files() -> dict[str, bytes]:
    """Return the whole context, by path: the installed `node_runtime` and the Dockerfile, which contains their hash."""
    files = node_sources()
    content = content_hash({**files, "Dockerfile": _DOCKERFILE.encode()})
    files["Dockerfile"] = _DOCKERFILE.replace(_HASH_PLACEHOLDER, content).encode()
    return files


def content_hash(files: Mapping[str, bytes]) -> str:
    """Return twelve hex digits that identify these files. Each file's length separates it from the next."""
    digest = hashlib.sha256()
    for path, data in sorted(files.items()):
        digest.update(f"{path}\0{len(data)}\0".encode() + data)
    return digest.hexdigest()[:12]


def labelled_content_hash(files: Mapping[str, bytes]) -> str:
    """Return the content hash in the Dockerfile's LABEL line, or "" if there is none."""
    for line in files.get("Dockerfile", b"").decode(errors="replace").splitlines():
        if line.startswith(f"LABEL {CONTENT_LABEL}="):
            return line.partition("=")[2].strip('"')
    return ""


def image_name(base_image: str) -> str:
    """Return the name for the image of this votesync on that base: `votesync-node:<hash of both>`."""
    return f"{REPOSITORY}:{content_hash({**context_files(), 'base': base_image.encode()})}"


def write_context(directory: Path) -> None:
    """Write the context to `directory`, and delete all other files there. Files that are up to date are not rewritten.

    The files are world-readable regardless of the umask, because the node in the container runs as another user.

    Raises: EnvironmentFault if it cannot be written.
    """
    files = context_files()
    with translate_os_errors(directory):
        for parent in {(directory / path).parent for path in files}:
            make_directory(parent)
        for path, data in files.items():
            file = directory / path
            if not file.is_file() or file.read_bytes() != data:
                file.write_bytes(data)
                chown_to_invoking_user(file)
        for file in directory.rglob("*"):
            if file.is_file() and file.relative_to(directory).as_posix() not in files:
                file.unlink()
            else:
                with ignore_refusal():
                    file.chmod(0o755 if file.is_dir() else 0o644)


def read_context(directory: Path) -> dict[str, bytes]:
    """Return the files below `directory`, by relative path.

    Raises: OSError.
    """
    files = (path for path in sorted(directory.rglob("*")) if path.is_file())
    return {path.relative_to(directory).as_posix(): path.read_bytes() for path in files}


def node_sources() -> dict[str, bytes]:
    """Return the files of the installed `node_runtime`, by path."""
    package = Path(node_runtime.__file__).parent
    return {path.relative_to(package.parent).as_posix(): path.read_bytes() for path in sorted(package.rglob("*.py"))}
