"""Finds out from which source an image was built.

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
from votesync_cli.cluster.engines.docker.build_context import context_files, find_shared_name, image_name
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.node_source import DOCKERFILE, PACKAGE, hash_files, is_source_file, read_files, read_source
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject, Service

CONTENT_LABEL = "io.votesync.content"


class SourceCheck:
    """Compares the source in containers with their project's. Each image is read once for each state of the project."""

    def __init__(self, api: APIClient) -> None:
        self._api = api
        self._answers: dict[tuple[str, str, str], bool] = {}

    def has_other_source(self, project: ComposeProject, service: Service, inspected: Mapping[str, Any]) -> bool:
        """Return whether a container, as `inspect` shows it, is known to have another source than `up` would give it."""
        was_created_by_up = labels.HASH in (inspected["Config"].get("Labels") or {})  # then that hash covers the source
        if was_created_by_up or service.image != project.image:
            return False
        key = inspected.get("Image", ""), service.image, service.source_hash
        if key not in self._answers:
            wanted = _read_wanted_source(project)
            actual = wanted and _read_container_source(self._api, inspected["Id"])
            self._answers[key] = bool(actual) and actual != wanted
        return self._answers[key]


def _read_wanted_source(project: ComposeProject) -> dict[str, bytes]:
    """Return the source that the project's image should have. It is empty if the file names some other image."""
    if project.source_dir is not None:
        return read_source(project.source_dir)
    is_this_version = find_shared_name(project.image) == image_name(project.base_image)
    return context_files() if project.has_managed_context and is_this_version else {}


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


def hash_image_content(api: APIClient, image: Mapping[str, Any]) -> str:
    """Return the hash of the context that an image was built from. Without a label, that of the node's source in it."""
    if label := ((image.get("Config") or {}).get("Labels") or {}).get(CONTENT_LABEL):
        return str(label)
    with translate_sdk_errors("read the source in the image"):
        # Only a container's files can be read. It never starts, and must not inherit the label of a project.
        container = api.create_container(image["Id"], ["true"], labels={labels.PROJECT: ""}, network_disabled=True)["Id"]
        try:
            return hash_files(_read_container_source(api, container))
        finally:
            api.remove_container(container, v=True)


def _read_container_source(api: APIClient, container: str) -> dict[str, bytes]:
    """Return the Dockerfile and the files of `node_runtime` in a container, as far as they exist."""
    files = {}
    with translate_sdk_errors("read the source in a container", ignore=[404]):
        chunks, _ = api.get_archive(container, SOURCE_DIR)
        with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as archive:
            for member in archive:
                path = member.name.partition("/")[2]
                is_source = path.partition("/")[0] in {DOCKERFILE, PACKAGE} and is_source_file(path)
                if is_source and member.isfile() and (file := archive.extractfile(member)):
                    files[path] = file.read()
    return files
