"""Finds out which source an image of one of votesync's Dockerfiles has. Those copy only themselves and `node_runtime`.

votesync labels its own builds of these Dockerfiles with a hash of the source. Compose cannot, so its images are read.
"""

from __future__ import annotations

import contextlib
import io
import os
import stat
import tarfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from docker.api.client import APIClient

from node_runtime.standalone import SOURCE_DIR
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.node_source import DOCKERFILE, PACKAGE, hash_files, is_source_file, read_source

CONTENT_LABEL = "io.votesync.content"
BASE_LABEL = "io.votesync.base"  # a hash of the base image's variables, which its layers do not show


class Source(NamedTuple):
    """The Dockerfile and the files of `node_runtime`, by path, and the paths of those that are executable."""

    files: Mapping[str, bytes]
    executables: frozenset[str] = frozenset()

    def compute_hash(self, *, with_modes: bool) -> str:
        """Return a hash of the files. Windows has no modes, and Docker makes all files from there executable."""
        if not (with_modes and self.executables and os.name == "posix"):
            return hash_files(self.files)
        return hash_files({**self.files, "executables": os.fsencode("\0".join(sorted(self.executables)))})


def read_directory_source(directory: Path) -> Source:
    """Return the source in a directory.

    Raises: EnvironmentFault.
    """
    files = read_source(directory)
    return Source(files, frozenset(path for path in files if (directory / path).stat().st_mode & stat.S_IXUSR))


class SourceReader:
    """Reads the source in images. Compose builds an image for each service, but images with the same layers are read once."""

    def __init__(self, api: APIClient) -> None:
        self._api = api
        self._sources: dict[tuple[str, ...], Source] = {}

    def read(self, image: Mapping[str, Any]) -> Source:
        """Return the source in an inspected image, as far as it exists.

        Raises: EnvironmentFault.
        """
        layers = list_layers(image)
        if layers not in self._sources:
            self._sources[layers] = _read_image_source(self._api, image["Id"])
        return self._sources[layers]


def list_layers(image: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the layers of an image as `docker image inspect` shows it, the lowest first. Without an image, there are none."""
    return tuple(((image or {}).get("RootFS") or {}).get("Layers") or ())


def read_label(image: Mapping[str, Any], name: str) -> str:
    """Return a label of an inspected image, which it may have inherited from its base, or ""."""
    return str(((image.get("Config") or {}).get("Labels") or {}).get(name, ""))


def hash_variables(image: Mapping[str, Any]) -> str:
    """Return a hash of the variables that an inspected image sets."""
    return hash_files(dict.fromkeys((image.get("Config") or {}).get("Env") or (), b""))


def read_last_step(api: APIClient, image: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the newest entry in the history of an inspected image.

    Raises: EnvironmentFault.
    """
    client: Any = api  # the stubs have no types for it
    with translate_sdk_errors("read the history of an image"):
        return next(iter(client.history(image["Id"])), {})


@contextlib.contextmanager
def open_image(api: APIClient, image_id: str) -> Iterator[str]:
    """Yield the ID of a container of an image, because the engine gives no access to the files of the image itself.

    This container never starts, must not inherit the label of a project, and has no mounts, whose missing directories the
    engine would create.
    """
    container = api.create_container(image_id, ["true"], labels={labels.PROJECT: ""}, network_disabled=True)["Id"]
    try:
        yield container
    finally:
        api.remove_container(container, v=True)


def read_image_file(api: APIClient, image_id: str, path: str) -> bytes:
    """Return the content of a regular file in an image, or no bytes if it has none at this absolute path.

    Raises: EnvironmentFault.
    """
    data = _read_archive(api, image_id, path)
    if not data:
        return b""
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        member = archive.getmembers()[0]
        file = archive.extractfile(member) if member.isfile() else None
        return file.read() if file else b""


def _read_archive(api: APIClient, image_id: str, path: str) -> bytes:
    """Return a path of an image as a tar archive, or no bytes if it does not exist."""
    with translate_sdk_errors("read the source in the image", ignore=[404]), open_image(api, image_id) as container:
        chunks, _ = api.get_archive(container, path)
        return b"".join(chunks)
    return b""


def _read_image_source(api: APIClient, image_id: str) -> Source:
    archive = _read_archive(api, image_id, SOURCE_DIR)
    return _unpack_source(archive) if archive else Source({})


def _unpack_source(data: bytes) -> Source:
    files = {}
    executables = set()
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            path = member.name.partition("/")[2]
            is_source = path.partition("/")[0] in {DOCKERFILE, PACKAGE} and is_source_file(path)
            if is_source and member.isfile() and (file := archive.extractfile(member)):
                files[path] = file.read()
                if member.mode & stat.S_IXUSR:
                    executables.add(path)
    return Source(files, frozenset(executables))
