"""The images that the services run: built, pulled, or used as they are. `builder` builds them."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from typing import Any

from docker.api.client import APIClient

from votesync_cli.cluster.engines.docker.containers import Summary
from votesync_cli.cluster.engines.docker.images.builder import ImageBuilder, ensure_present, list_declared_builds
from votesync_cli.cluster.engines.docker.images.composed_images import EqualImages
from votesync_cli.cluster.engines.docker.images.content import read_image_file
from votesync_cli.cluster.engines.docker.images.identity import find_image, find_images, identify_image
from votesync_cli.cluster.project.node_kinds import is_runtime_command
from votesync_cli.cluster.project.node_source import PACKAGE, VERSION_FILE, require_supported_version
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import EnvironmentFault
from votesync_cli.progress import print_note

_FUTURE_IMAGE = "future"  # stands for the ID of an image that has yet to be built or pulled


def ensure_images(api: APIClient, project: ComposeProject, containers: Sequence[Summary] = ()) -> dict[str, str]:
    """Make sure that the images of all services exist and are up to date, and return their identities by their names.

    `containers` are those that exist. Raises: EnvironmentFault if there is no suitable base image, or the engine cannot build;
    UsageError if an image has a node that is too old.
    """
    pull_own_images(api, project)
    builder = ImageBuilder(api, project)
    groups = builder.group_by_recipe()
    builds = {name: recipe.build for recipe, names in groups for name in names} if project.node_kind.is_hand_written else {}
    images = EqualImages(api, project, builds, containers, {service.name: service.image for service in project.services})
    with images.hold():
        builder.build_all(groups)
        images.inspect_results()
        images.restore()
    names = _list_image_names(project)
    present = find_images(api, names)
    found = {name: present.get(name) or _pull_missing_image(api, project, name) for name in names}
    if not project.node_kind.is_hand_written:
        ours = {name for recipe, built in groups if recipe.content for name in built}
        _require_supported_images(api, [service for service in project.services if service.image not in ours], found)
    return {name: identify_image(api, image) for name, image in found.items()}


def _require_supported_images(api: APIClient, services: Sequence[Service], images: Mapping[str, Mapping[str, Any]]) -> None:
    """Refuse an image in which one of these services would run a `node_runtime` that is too old.

    Only a package in the working directory is known to be the one that runs, because `python -m` looks there first.
    """
    paths = set()
    for service in services:
        directory = service.working_dir or (images[service.image].get("Config") or {}).get("WorkingDir")
        path = posixpath.join(directory or "/", VERSION_FILE)
        if is_runtime_command(service.command) and service.find_mount(path) is None:
            paths.add((service.image, path))
    for name, path in sorted(paths):
        text = read_image_file(api, images[name]["Id"], path)
        require_supported_version(text, f"The {PACKAGE} in the image {name}", "Build that image again with a new copy")


def pull_own_images(api: APIClient, project: ComposeProject) -> None:
    """Try to pull the missing images that the user has named for services whose `build` was written for another name."""
    declared = list_declared_builds(project)
    for name in dict.fromkeys(service.image for service in project.services if service.name in project.with_own_image):
        if name not in declared and name not in project.never_pulled:
            _try_to_pull(api, name)


def predict_images(api: APIClient, project: ComposeProject) -> dict[str, str]:
    """Return what `ensure_images` would return, without building or pulling. An image that does not exist gets a made-up ID.

    Raises: EnvironmentFault.
    """
    builder = ImageBuilder(api, project)
    sources = {name: name for name in _list_image_names(project)}
    for recipe, names in builder.group_by_recipe():
        if recipe.content or builder.has_older_source(recipe, names[0]):
            current, outdated = builder.find_outdated(recipe, names)
            sources.update(dict.fromkeys(outdated, current))
        else:
            print_note(f"Only a build can tell whether the image {names[0]} is up to date. This plan assumes it.")
    images = {name: find_image(api, source) if source else None for name, source in sources.items()}
    return {name: identify_image(api, image) if image else _FUTURE_IMAGE for name, image in images.items()}


def _list_image_names(project: ComposeProject) -> list[str]:
    return list(dict.fromkeys(service.image for service in project.services))


def _try_to_pull(api: APIClient, name: str) -> None:
    """Pull an image unless it exists. If that fails, say that the service's `build` applies, as it does for Compose."""
    try:
        ensure_present(api, name, "It is built from the service's `build` instead.")
    except EnvironmentFault as error:
        print_note(f"{error.message} {error.hint}")


def _pull_missing_image(api: APIClient, project: ComposeProject, name: str) -> Mapping[str, Any]:
    """Pull an image of the project, unless the compose file forbids that, and return it.

    Raises: EnvironmentFault.
    """
    hint = f"Build it or pull it first: docker pull {name}."
    if name in project.never_pulled:
        raise EnvironmentFault(f"The image {name} is not on this machine, and its `pull_policy` is `never`.", hint)
    return ensure_present(api, name, hint)
