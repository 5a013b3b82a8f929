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
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from node_runtime.file_system import find_relative_path
from votesync_cli.cluster.engines.docker.containers import Summary
from votesync_cli.cluster.engines.docker.images.content import list_layers, open_image
from votesync_cli.cluster.engines.docker.images.context_archive import list_data_patterns
from votesync_cli.cluster.engines.docker.images.identity import find_image_with_manifests, identify_image
from votesync_cli.cluster.engines.docker.images.record import read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.images.removal import remove_unused_image
from votesync_cli.cluster.engines.docker.labels import labelled_service
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.progress import report_activity

_SETTINGS = "Env", "Cmd", "Entrypoint", "WorkingDir", "User", "Volumes", "ExposedPorts", "Healthcheck", "StopSignal", "Shell"
# Each builder writes these in its own way, and their results are compared as files and settings.
_OTHER_INSTRUCTION = re.compile(r"(?!RUN |ARG |ENV )[A-Z]+ |\Z")
_HOLDING_REPOSITORY = "votesync-previous"
_PARALLEL_REQUESTS = 10  # each service may have an image of its own, and the containerd store answers slowly

Image = Mapping[str, Any]  # as `docker image inspect` shows it
ImageFiles = Mapping[PurePosixPath, object]  # for each path, what has to be equal: its type, mode, owner and content


class EqualImages:
    """Compares the results of `builds`, which are by the names of their images, with the images that the `containers` have.

    `images` has the name for each service, and `current` the inspected image for each name. Methods raise EnvironmentFault.
    """

    def __init__(
        self,
        api: APIClient,
        project: ComposeProject,
        builds: Mapping[str, Build | None],
        containers: Sequence[Summary],
        images: Mapping[str, str],
    ) -> None:
        self._api: Any = api  # the stubs have no types for the history
        self._project = project
        self._builds = builds
        self._old_record = read_image_record(project.state_dir)
        self._files: dict[tuple[str, ...], ImageFiles] = {}  # by the layers, which the images of several services share
        names = {service: image for service, image in images.items() if image in builds}
        oldest_first = sorted(containers, key=lambda container: container.get("Created", 0))
        # For each name, its newest container. Without one, its image only shows whether the build changes anything.
        self._users = {name: each for each in oldest_first if (name := names.get(labelled_service(each)))}
        self._unused = self._inspect(builds.keys() - self._users.keys())
        self._restored: set[str] = set()  # the names that have their old images again
        self._removed: set[str] = set()  # the IDs of the results that these names had
        self.current: dict[str, Image] = {}

    @contextlib.contextmanager
    def hold(self) -> Iterator[None]:
        """Return a context in which the images of the containers exist even if they lose their names."""
        # The containerd image store, which has manifests, forgets an image when a build takes its last name.
        held = {each["ImageID"] for each in self._users.values() if _read_manifest(each)}
        try:
            change_in_parallel(held, partial(_hold_image, self._api), _PARALLEL_REQUESTS)
            yield
        finally:
            change_in_parallel(held, partial(_release_image, self._api), _PARALLEL_REQUESTS)

    def inspect_results(self) -> dict[str, Image]:
        """Look up the images that have the names after the builds, and return them."""
        self.current = self._inspect(self._builds)
        return self.current

    def restore(self) -> None:
        """Give each name the image of its container back, if the result is another image but equal."""
        old_ids = {name: each["ImageID"] for name, each in self._users.items() if name in self.current}
        old_ids = {name: image_id for name, image_id in old_ids.items() if image_id != self.current[name]["Id"]}
        changed = [name for name in old_ids if self.has_changed(name)]
        old_images = self._inspect({old_ids[name] for name in changed})
        for name in changed:
            old = old_images.get(old_ids[name])
            is_equal = False
            with translate_sdk_errors(f"compare the image {name} with the one that its container has", ignore=[404]):
                is_equal = old is not None and self._is_equal(name, old, self.current[name])
            if old is not None and is_equal:
                self.current[name] = old
            else:
                del old_ids[name]
        # Also if only the attestation is new, because Compose before 5.4 compares the IDs.
        change_in_parallel(old_ids, lambda name: self._move_name(name, old_ids[name]), _PARALLEL_REQUESTS)
        # Such results are removed at once: the containerd store would take long to list them as images without a name.
        created = read_image_record(self._project.state_dir).created
        duplicates = [self.current[name] for name in self._restored.difference(changed)]
        unnamed = {image["Id"] for image in duplicates if image["Id"] in created and len(image["RepoTags"]) == 1}
        change_in_parallel(unnamed, self._remove_duplicate, _PARALLEL_REQUESTS)
        self._restore_record(old_ids)

    def _inspect(self, names: Iterable[str]) -> dict[str, Image]:
        """Return those of these images that exist."""
        images, errors = query_in_parallel(names, partial(find_image_with_manifests, self._api), _PARALLEL_REQUESTS)
        if errors:
            raise next(iter(errors.values()))
        return {name: image for name, image in images.items() if image is not None}

    def _move_name(self, name: str, image_id: str) -> None:
        with translate_sdk_errors(f"keep the image that the container of {name} has", ignore=[404]):
            self._api.tag(image_id, *parse_repository_tag(name))
            self._restored.add(name)

    def _remove_duplicate(self, image_id: str) -> None:
        if remove_unused_image(self._api, image_id):
            self._removed.add(image_id)

    def has_changed(self, name: str) -> bool:
        """Return whether a name has another image to run than its container, or without one, than before the build."""
        new = self.current.get(name)
        if new is None:
            return True
        if container := self._users.get(name):
            return identify_image(self._api, new) != (_read_manifest(container) or container["ImageID"])
        old = self._unused.get(name, {})
        return list_layers(old) != list_layers(new) or _read_settings(old) != _read_settings(new)

    def _restore_record(self, old_ids: Mapping[str, str]) -> None:
        tags = {name: tag for name in self._restored if (tag := self._old_record.find_tag(name, old_ids[name]))}
        if tags or self._removed:
            record = read_image_record(self._project.state_dir)
            record.tags.update(tags)
            record.created = [image_id for image_id in record.created if image_id not in self._removed]
            write_image_record(self._project.state_dir, record)

    def _is_equal(self, name: str, old: Image, new: Image) -> bool:
        build = self._builds[name]
        has_same_layers = list_layers(old) == list_layers(new)
        # Only an image that was not built through votesync may have the cluster's data.
        may_have_data = old["Id"] not in self._old_record.created and self._old_record.find_tag(name, old["Id"]) is None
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


def _read_manifest(container: Summary) -> str:
    return str((container.get("ImageManifestDescriptor") or {}).get("digest", ""))


def list_commands(history: Sequence[Mapping[str, Any]]) -> set[str]:
    """Return the commands, arguments and variables in an image's history, in a form that is the same for all builders."""
    commands = set()
    for step in history:
        text = (step.get("CreatedBy") or "").rpartition("#(nop)")[2].strip().removesuffix(" # buildkit")
        if not _OTHER_INSTRUCTION.match(text):
            commands.add(text.removeprefix("RUN "))
    return commands


def _hold_image(api: APIClient, image_id: str) -> None:
    with translate_sdk_errors("tag an image", ignore=[404]):
        api.tag(image_id, _HOLDING_REPOSITORY, image_id.rpartition(":")[2])


def _release_image(api: APIClient, image_id: str) -> None:
    with translate_sdk_errors("remove a tag", ignore=[404]):
        api.remove_image(f"{_HOLDING_REPOSITORY}:{image_id.rpartition(':')[2]}", force=True, noprune=True)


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
