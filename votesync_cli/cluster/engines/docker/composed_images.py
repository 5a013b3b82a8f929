"""Keeps the images of a hand-written project's containers if a new build has the same files, settings and history.

votesync leaves the cluster's data out of a build's context, and Compose does not. With `COPY . .`, their images therefore have
different IDs although nothing was edited, and the containers would be recreated. And when BuildKit builds one Dockerfile for
several services at once, its cache may later give one of them the same layers with another time, and so another ID.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from node_runtime.file_system import find_relative_path
from votesync_cli.cluster.engines.docker.containers import Summary
from votesync_cli.cluster.engines.docker.context_archive import list_data_patterns
from votesync_cli.cluster.engines.docker.image_content import list_layers, open_image
from votesync_cli.cluster.engines.docker.image_identity import find_image
from votesync_cli.cluster.engines.docker.image_record import read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.progress import report_activity

_SETTINGS = "Env", "Cmd", "Entrypoint", "WorkingDir", "User", "Volumes", "ExposedPorts", "Healthcheck", "StopSignal", "Shell"
# Each builder writes these in its own way, and their results are compared as files and settings.
_OTHER_INSTRUCTION = re.compile(r"(?!RUN |ARG |ENV )[A-Z]+ |\Z")
_HOLDING_REPOSITORY = "votesync-previous"

Image = Mapping[str, Any]  # as `docker image inspect` shows it
ImageFiles = Mapping[PurePosixPath, object]  # for each path, what has to be equal: its type, mode, owner and content


class EqualImages(contextlib.ExitStack):
    """A context for the `builds` of images, by their names, that can keep the images from which the `containers` were created.

    `current` has the inspected images that have these names. Methods raise EnvironmentFault.
    """

    def __init__(
        self, api: APIClient, project: ComposeProject, builds: Mapping[str, Build | None], containers: Sequence[Summary]
    ) -> None:
        super().__init__()
        self._api: Any = api  # the stubs have no types for the history
        self._project = project
        self._builds = builds
        self._old = self.inspect_results()
        self._old_record = read_image_record(project.state_dir)
        used_ids = {container.get("ImageID") for container in containers}
        self._used = {name: image for name, image in self._old.items() if image["Id"] in used_ids}
        self._files: dict[tuple[str, ...], ImageFiles] = {}  # by the layers, which the images of several services share
        # The containerd image store, whose images have a descriptor, forgets an image when a build takes its last name.
        for image_id in {image["Id"] for image in self._used.values() if image.get("Descriptor")}:
            self.enter_context(_hold_image(api, image_id))

    def inspect_results(self) -> dict[str, Image]:
        """Look up the images that have the names now, and return them."""
        self.current = {name: image for name in self._builds if (image := find_image(self._api, name))}
        return self.current

    def restore(self) -> set[str]:
        """Give each name its old image back if a container has that and the result is equal. Return the names that changed."""
        record = read_image_record(self._project.state_dir)
        replaced = {name: old for name, old in self._used.items() if self.current.get(name, old)["Id"] != old["Id"]}
        for name, old in replaced.items():
            with translate_sdk_errors(f"compare the image {name} with the one that its container has", ignore=[404]):
                if self._is_equal(name, old, self.current[name]):
                    self._api.tag(old["Id"], *parse_repository_tag(name))
                    self.current[name] = old
                    if recorded := self._old_record.find_tag(name, old["Id"]):
                        record.tags[name] = recorded
        if replaced:
            write_image_record(self._project.state_dir, record)
        differing = {name for name, image in self.current.items() if _describe(image) != _describe(self._old.get(name, {}))}
        return differing.union(name for name, old in replaced.items() if self.current[name] is not old)

    def _is_equal(self, name: str, old: Image, new: Image) -> bool:
        build = self._builds[name]
        has_same_layers = list_layers(old) == list_layers(new)
        may_have_data = self._old_record.find_tag(name, old["Id"]) is None  # it was not built through votesync
        if _read_settings(old) != _read_settings(new) or not (has_same_layers or may_have_data):
            return False
        # An argument or a command that is gone may have had a password.
        if not list_commands(self._api.history(old["Id"])) <= list_commands(self._api.history(new["Id"])):
            return False
        if has_same_layers or build is None:
            return has_same_layers
        return differ_only_in_data(self._read_files(old), self._read_files(new), self._project, build.context)

    def _read_files(self, image: Image) -> ImageFiles:
        layers = list_layers(image)
        if layers not in self._files:
            report_activity("Comparing the new images with those that Compose has built")
            self._files[layers] = _read_files(self._api, image["Id"])
            report_activity("")
        return self._files[layers]


def list_commands(history: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the commands, arguments and variables in an image's history, in a form that is the same for all builders."""
    commands = set()
    for step in history:
        text = (step.get("CreatedBy") or "").rpartition("#(nop)")[2].strip().removesuffix(" # buildkit")
        if not _OTHER_INSTRUCTION.match(text):
            commands.add(text.removeprefix("RUN "))
    return commands


def _describe(image: Image) -> tuple[object, ...]:
    return list_layers(image), _read_settings(image)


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
