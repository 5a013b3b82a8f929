"""Keeps the images of Compose's containers if a new build has the same files and settings.

votesync leaves the cluster's data out of a build's context, and Compose does not. With `COPY . .`, their images therefore have
different IDs although nothing was edited, and the containers would be recreated.
"""

from __future__ import annotations

import contextlib
import fnmatch
import hashlib
import re
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from glob import escape
from pathlib import Path
from typing import Any, NamedTuple

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from node_runtime.file_system import find_relative_path
from votesync_cli.cluster.engines.docker.context_archive import list_data_patterns
from votesync_cli.cluster.engines.docker.image_content import list_layers, open_image
from votesync_cli.cluster.engines.docker.image_identity import find_image
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.progress import report_activity

_SETTINGS = "Env", "Cmd", "Entrypoint", "WorkingDir", "User", "Volumes", "ExposedPorts", "Healthcheck", "StopSignal", "Shell"
_HOLDING_REPOSITORY = "votesync-previous"


class ComposedImage(NamedTuple):
    """An inspected `image` that Compose has built under a `name`, and from which it has created a container."""

    name: str
    image: Mapping[str, Any]
    build: Build


@contextlib.contextmanager
def keep_equal_images(api: APIClient, project: ComposeProject, images: Sequence[ComposedImage]) -> Iterator[None]:
    """Give each name its image back if the block has built an equal one.

    Raises: EnvironmentFault.
    """
    with contextlib.ExitStack() as held:
        # The containerd image store, whose images have a descriptor, forgets an image when a build takes its last name.
        for image_id in {each.image["Id"] for each in images if each.image.get("Descriptor")}:
            held.enter_context(_hold_image(api, image_id))
        yield
        hashes: dict[tuple[str, ...], bytes] = {}
        for name, old, build in images:
            new = find_image(api, name)
            if new is None or new["Id"] == old["Id"] or _read_settings(new) != _read_settings(old):
                continue
            with translate_sdk_errors(f"compare the image {name} with the one that Compose has built", ignore=[404]):
                for image in (old, new) if list_layers(old) != list_layers(new) else ():
                    if list_layers(image) not in hashes:
                        report_activity("Comparing the new images with those that Compose has built")
                        hashes[list_layers(image)] = _hash_files(api, image["Id"], _compile_data_paths(project, build))
                if hashes.get(list_layers(old)) == hashes.get(list_layers(new)):
                    api.tag(old["Id"], *parse_repository_tag(name))


@contextlib.contextmanager
def _hold_image(api: APIClient, image_id: str) -> Iterator[None]:
    tag = image_id.rpartition(":")[2]
    with translate_sdk_errors("tag an image"):
        api.tag(image_id, _HOLDING_REPOSITORY, tag)
    try:
        yield
    finally:
        with translate_sdk_errors("remove a tag", ignore=[404]):
            api.remove_image(f"{_HOLDING_REPOSITORY}:{tag}", force=True, noprune=True)


def _read_settings(image: Mapping[str, Any]) -> list[object]:
    """Return what a container inherits from an inspected image, without the labels of Compose."""
    config = image.get("Config") or {}
    labels = {name: value for name, value in (config.get("Labels") or {}).items() if not name.startswith("com.docker.compose.")}
    return [labels, *(config.get(key) or None for key in _SETTINGS)]


def _compile_data_paths(project: ComposeProject, build: Build) -> re.Pattern[str]:
    """Return a pattern for the cluster's data in a copy of the context, wherever in an image that is."""
    patterns = [f"*/{pattern}{below}" for pattern in list_data_patterns(project, build.context) for below in ("", "/*")]
    if shared_dir := find_relative_path(project.shared_dir, build.context):  # the first start may have created it
        patterns.append(f"*/{escape(Path(shared_dir).as_posix())}")
    return re.compile("|".join(map(fnmatch.translate, patterns)) or "(?!)")


def _hash_files(api: APIClient, image_id: str, skipped: re.Pattern[str]) -> bytes:
    """Return a hash of the names, owners, modes and contents of the files in an image."""
    client: Any = api  # the SDK has no public way to read an export as a file
    entries = []
    with open_image(api, image_id) as container:
        response = client._get(client._url("/containers/{0}/export", container), stream=True)
        client._raise_for_status(response)
        with response, tarfile.open(fileobj=response.raw, mode="r|", bufsize=1 << 20) as archive:
            for member in archive:
                if not skipped.match(f"/{member.name}"):
                    file: Any = archive.extractfile(member) if member.isfile() else None
                    content = hashlib.file_digest(file, "sha256").hexdigest() if file else member.linkname
                    entries.append((member.name, member.type, member.mode, member.uid, member.gid, content))
    return hashlib.sha256(ascii(sorted(entries)).encode()).digest()
