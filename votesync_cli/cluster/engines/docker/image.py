"""The image that the services run: built from the build context unless it is up to date.

This needs a network only if the base image has to be pulled; votesync's own Dockerfile is built without one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, cast

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from votesync_cli.cluster.engines.docker.build import BASE_IMAGE_HINT, build_image
from votesync_cli.cluster.engines.docker.build_context import (
    STANDALONE_DOCKERFILE,
    context_files,
    find_shared_name,
    image_name,
)
from votesync_cli.cluster.engines.docker.image_content import CONTENT_LABEL, hash_image_content, read_context
from votesync_cli.cluster.engines.docker.pull import pull_image
from votesync_cli.cluster.engines.docker.sdk_errors import (
    WITHOUT_DOCKER_HINT,
    translate_sdk_errors,
)
from votesync_cli.cluster.project.node_source import DOCKERFILE, hash_files, read_source
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.progress import Step, report_step


def ensure_images(api: APIClient, project: ComposeProject) -> None:
    """Make sure that the images of all services exist and are up to date.

    Raises: EnvironmentFault if there is no suitable base image, or the engine cannot build.
    """
    builds = {service.image: service.build for service in project.services if service.build is not None}
    for image in dict.fromkeys(service.image for service in project.services):
        build = builds.get(image)
        if build is None:
            _ensure_present(api, image, f"Build it or pull it first: docker pull {image}.")
        else:
            _ensure_built(api, image, build)


def remove_project_tag(api: APIClient, project: ComposeProject) -> None:
    """Remove the project's name for the image if that is only another name for the shared image."""
    shared_name = find_shared_name(project.image) if project.nodes else None
    if shared_name is None or shared_name == project.image:
        return
    image = find_image(api, project.image)
    shared = find_image(api, shared_name)
    if image is not None and shared is not None and image["Id"] == shared["Id"]:
        with translate_sdk_errors(f"remove the tag {project.image}", ignore=[404, 409]):
            api.remove_image(project.image, noprune=True)


def _ensure_built(api: APIClient, image: str, build: Build) -> None:
    """Build an image unless it is up to date. votesync's own source is built once for all projects, and tagged for each."""
    dockerfile = build.dockerfile or DOCKERFILE
    source = read_source(build.context)
    if not (build.context / dockerfile).is_file():
        raise EnvironmentFault(f"The build context {build.context} has no {dockerfile}.", "Fix `build` in the compose file.")
    base = build.args.get("BASE_IMAGE", "")
    if not base or len(build.args) > 1 or build.dockerfile or build.stage:
        # The hash of the context says nothing about these settings, so the engine's cache decides what is up to date.
        _pull_base_and_build(api, image, build, "unknown", is_ours=False)
        return
    is_shared = source == context_files()
    is_ours = is_shared or source[DOCKERFILE] == STANDALONE_DOCKERFILE.encode()
    content = hash_files(source if is_ours else read_context(build.context))
    name = image_name(base) if is_shared else image
    current = next((each for each in dict.fromkeys((image, name)) if _is_current(api, each, base, content)), None)
    if current is None:
        _pull_base_and_build(api, name, build, content, is_ours=is_ours)
    else:
        report_step(Step("image", name, "up to date", "done"))
    if image not in (current, name):
        with translate_sdk_errors(f"tag the image {name}"):
            api.tag(name, *parse_repository_tag(image))


def _pull_base_and_build(api: APIClient, image: str, build: Build, content: str, *, is_ours: bool) -> None:
    base = build.args.get("BASE_IMAGE", "")
    if base:
        _ensure_present(api, base, f"{BASE_IMAGE_HINT}, run `docker pull {base}` with network access, {WITHOUT_DOCKER_HINT}.")
    report_step(Step("image", image, "building"), f"Building the image {image}" + (f" from {base}" if base else ""))
    build_image(api, image, build, {CONTENT_LABEL: content}, is_ours=is_ours)
    if find_image(api, image) is None:
        raise EnvironmentFault(
            f"The image {image} was built but cannot be found.", "Check the engine's disk: docker system df."
        )
    report_step(Step("image", image, "built", "done"))


def find_image(api: APIClient, name: str) -> Mapping[str, Any] | None:
    """Return the result of `docker image inspect`, or None if there is no such image."""
    image = None
    with translate_sdk_errors(f"inspect the image {name}", ignore=[404]):
        image = api.inspect_image(name)  # type: ignore[no-untyped-call]  # the stubs give it none
    return cast("Mapping[str, Any] | None", image)


def _is_current(api: APIClient, name: str, base: str, content: str) -> bool:
    """Return whether the image has this content and this base; a base that is not on the machine cannot have changed."""
    image = find_image(api, name)
    if image is None:
        return False
    layers = (image.get("RootFS") or {}).get("Layers") or []
    base_layers = ((find_image(api, base) or {}).get("RootFS") or {}).get("Layers") or []
    return layers[: len(base_layers)] == base_layers and hash_image_content(api, image) == content


def _ensure_present(api: APIClient, name: str, hint: str) -> None:
    if find_image(api, name) is None:
        report_step(Step("image", name, "pulling"), f"Pulling the image {name}")
        pull_image(api, name, hint)
        if find_image(api, name) is None:
            raise EnvironmentFault(f"The image {name} was pulled but cannot be found.", hint)
        report_step(Step("image", name, "pulled", "done"))
