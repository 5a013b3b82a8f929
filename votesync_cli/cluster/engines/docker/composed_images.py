"""Keeps the images of Compose's containers if a new build has the same files and settings.

votesync leaves the cluster's data out of a build's context, and Compose does not. With `COPY . .`, their images therefore have
different IDs although nothing was edited, and the containers would be recreated. And when BuildKit builds one Dockerfile for
several services at once, its cache may later give one of them the same layers with another time, and so another ID.
"""

from __future__ import annotations

import contextlib
import hashlib
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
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

ImageFiles = Mapping[PurePosixPath, object]  # for each path, what has to be equal: its type, mode, owner and content


class ComposedImage(NamedTuple):
    """An inspected `image` with a `name`, from which Compose has created a container.

    It `may_have_data` of the cluster unless votesync has had it built.
    """

    name: str
    image: Mapping[str, Any]
    build: Build
    may_have_data: bool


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
        files: dict[tuple[str, ...], ImageFiles] = {}  # by the layers, which the images of several services share

        def read_files(image: Mapping[str, Any]) -> ImageFiles:
            if list_layers(image) not in files:
                report_activity("Comparing the new images with those that Compose has built")
                files[list_layers(image)] = _read_files(api, image["Id"])
            return files[list_layers(image)]

        for name, old, build, may_have_data in images:
            new = find_image(api, name)
            if new is None or new["Id"] == old["Id"] or _read_settings(new) != _read_settings(old):
                continue
            with translate_sdk_errors(f"compare the image {name} with the one that Compose has built", ignore=[404]):
                is_equal = list_layers(old) == list_layers(new)
                if may_have_data and not is_equal:
                    is_equal = differ_only_in_data(read_files(old), read_files(new), project, build.context)
                if is_equal:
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


def differ_only_in_data(old: ImageFiles, new: ImageFiles, project: ComposeProject, context: Path) -> bool:
    """Return whether the `new` image is the `old` one without the cluster's data, wherever in them the context was copied."""
    # The first start may have created the shared directory.
    shared_parts = Path(find_relative_path(project.shared_dir, context) or "").parts
    added = [path for path in new.keys() - old.keys() if path.parts[-len(shared_parts) :] != shared_parts]
    if added or any(old[path] != new[path] for path in old.keys() & new.keys()):
        return False
    removed = old.keys() - new.keys()
    patterns = list(list_data_patterns(project, context))
    return all(path.parent in removed or any(map(path.match, patterns)) for path in removed)


def _read_files(api: APIClient, image_id: str) -> ImageFiles:
    client: Any = api  # the SDK has no public way to read an export as a file
    files = {}
    with open_image(api, image_id) as container:
        response = client._get(client._url("/containers/{0}/export", container), stream=True)
        client._raise_for_status(response)
        with response, tarfile.open(fileobj=response.raw, mode="r|", bufsize=1 << 20) as archive:
            for member in archive:
                file: Any = archive.extractfile(member) if member.isfile() else None
                content = hashlib.file_digest(file, "sha256").hexdigest() if file else member.linkname
                files[PurePosixPath(member.name)] = member.type, member.mode, member.uid, member.gid, content
    return files
