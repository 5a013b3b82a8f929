"""Finds out from which source an image was built. Only `up` and other commands that create containers need to know that.

votesync labels the images that it builds with a hash of their context. Compose cannot, so the source in its images is read.
"""

from __future__ import annotations

import io
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from docker.api.client import APIClient
from docker.utils.build import exclude_paths

from node_runtime.standalone import SOURCE_DIR
from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.node_source import DOCKERFILE, PACKAGE, hash_files, is_source_file, read_files
from votesync_cli.cluster.project.project_files import translate_os_errors

CONTENT_LABEL = "io.votesync.content"


class ContentReader:
    """Reads the content of images. Compose builds an image for each service, but images with the same layers are read once."""

    def __init__(self, api: APIClient) -> None:
        self._api = api
        self._hashes: dict[tuple[str, ...], str] = {}
        self._has_own_label: dict[str, bool] = {}  # by the ID of the image

    def hash_content(self, image: Mapping[str, Any]) -> str:
        """Return the hash of the context that an image was built from. Without a label, that of the node's source in it.

        An image that has inherited the label has further files, so its content is unknown, and the hash is empty.
        """
        if label := ((image.get("Config") or {}).get("Labels") or {}).get(CONTENT_LABEL):
            if image["Id"] not in self._has_own_label:
                self._has_own_label[image["Id"]] = was_built_by_votesync(self._api, image)
            return str(label) if self._has_own_label[image["Id"]] else ""
        layers = list_layers(image)
        if layers not in self._hashes:
            self._hashes[layers] = hash_files(_read_source(self._api, image["Id"]))
        return self._hashes[layers]


def list_layers(image: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the layers of an image as `docker image inspect` shows it, the lowest first. Without an image, there are none."""
    return tuple(((image or {}).get("RootFS") or {}).get("Layers") or ())


def was_built_by_votesync(api: APIClient, image: Mapping[str, Any]) -> bool:
    """Return whether votesync has built an image. One that was built on top of it has the label too, but also newer files."""
    with translate_sdk_errors("read the history of an image"):
        steps = api.history(image["Id"])  # type: ignore[no-untyped-call]  # the stubs have no types for it
    for step in steps:  # the newest comes first
        if CONTENT_LABEL in step.get("CreatedBy", ""):
            return True
        if step.get("Size"):
            return False
    return False


def read_context(directory: Path) -> dict[str, bytes]:
    """Return the files of a build context that its `.dockerignore` does not exclude, by relative path.

    Raises: EnvironmentFault.
    """
    ignore_file = directory / ".dockerignore"
    with translate_os_errors(directory):
        lines = ignore_file.read_text("utf-8-sig", "replace").splitlines() if ignore_file.is_file() else []
        patterns = [line for line in map(str.strip, lines) if line and not line.startswith("#")]
        paths = exclude_paths(str(directory), patterns) - {ignore_file.name}
        return read_files(directory, (directory / path for path in paths))


def _read_source(api: APIClient, image_id: str) -> dict[str, bytes]:
    """Return the Dockerfile and the files of `node_runtime` in an image, as far as they exist.

    Only a container's files can be read. This container never starts, must not inherit the label of a project, and has no
    mounts, whose missing directories the engine would create.
    """
    archive = b""
    with translate_sdk_errors("read the source in the image", ignore=[404]):
        container = api.create_container(image_id, ["true"], labels={labels.PROJECT: ""}, network_disabled=True)["Id"]
        try:
            chunks, _ = api.get_archive(container, SOURCE_DIR)
            archive = b"".join(chunks)
        finally:
            api.remove_container(container, v=True)
    return _unpack_source(archive) if archive else {}


def _unpack_source(data: bytes) -> dict[str, bytes]:
    files = {}
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        for member in archive:
            path = member.name.partition("/")[2]
            is_source = path.partition("/")[0] in {DOCKERFILE, PACKAGE} and is_source_file(path)
            if is_source and member.isfile() and (file := archive.extractfile(member)):
                files[path] = file.read()
    return files
