"""The images that the services run: built from their context unless they are up to date.

Each service has a tag of its own, but those with the same `build` share one build. This needs a network only if an image has to
be pulled; votesync's own Dockerfile is built without one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, cast

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from votesync_cli.cluster.engines.docker.build import BASE_IMAGE_HINT, build_image
from votesync_cli.cluster.engines.docker.build_context import (
    STANDALONE_DOCKERFILE,
    context_files,
    find_shared_name,
    image_name,
)
from votesync_cli.cluster.engines.docker.image_content import (
    CONTENT_LABEL,
    ContentReader,
    list_layers,
    read_context,
    was_built_by_votesync,
)
from votesync_cli.cluster.engines.docker.image_identity import identify_image
from votesync_cli.cluster.engines.docker.pull import pull_image
from votesync_cli.cluster.engines.docker.sdk_errors import (
    WITHOUT_DOCKER_HINT,
    translate_sdk_errors,
)
from votesync_cli.cluster.project.node_source import DOCKERFILE, hash_files, read_source
from votesync_cli.cluster.project.services import IMAGE_REPOSITORY, Build, ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.progress import Step, print_progress, report_step

_FUTURE_IMAGE = "future"  # stands for the ID of an image that has yet to be built or pulled
_UNKNOWN_CONTENT = "unknown"
_NAME_LABEL = "io.votesync.built-as"  # the name under which an image was built, which it loses to the next build


class _Recipe(NamedTuple):
    """What a build would produce.

    `content` is the hash of its context. It is `_UNKNOWN_CONTENT` if other settings matter too; then only the engine's cache
    knows whether an image is up to date. `is_ours` is True for a Dockerfile of votesync. `shared_name` is the name under which
    votesync's own source is built once for all projects.
    """

    build: Build
    content: str
    is_ours: bool = False
    shared_name: str = ""


def ensure_images(api: APIClient, project: ComposeProject) -> dict[str, str]:
    """Make sure that the images of all services exist and are up to date, and return their identities by their names.

    Raises: EnvironmentFault if there is no suitable base image, or the engine cannot build.
    """
    reader = ContentReader(api)
    declared = _list_declared_builds(project)
    for name in dict.fromkeys(service.image for service in project.services if service.name in project.with_own_image):
        if name not in declared:
            _try_to_pull(api, name)
    for recipe, names in _group_by_recipe(api, project, reader):
        _ensure_built(api, recipe, names, reader)
    hint = "Build it or pull it first: docker pull {}."
    return {name: _ensure_present(api, name, hint.format(name)) for name in _list_image_names(project)}


def predict_images(api: APIClient, project: ComposeProject) -> dict[str, str]:
    """Return what `ensure_images` would return, without building or pulling. An image that does not exist gets a made-up ID.

    Raises: EnvironmentFault.
    """
    reader = ContentReader(api)
    sources = {name: name for name in _list_image_names(project)}
    for recipe, names in _group_by_recipe(api, project, reader):
        if recipe.content == _UNKNOWN_CONTENT:
            print_progress(f"note: Only a build can tell whether the image {names[0]} is up to date. This plan assumes it.")
            continue
        current, outdated = _find_outdated(api, recipe, names, reader)
        sources.update(dict.fromkeys(outdated, current))
    images = {name: find_image(api, source) if source else None for name, source in sources.items()}
    return {name: identify_image(api, image) if image else _FUTURE_IMAGE for name, image in images.items()}


def remove_project_tags(api: APIClient, project: ComposeProject) -> None:
    """Remove the project's tags that are only other names for a shared image, including those of former services."""
    shared_name = find_shared_name(project.image) if project.nodes else None
    if shared_name is None or shared_name == project.image:
        return
    suffix = project.image.removeprefix(shared_name)
    with translate_sdk_errors("list the images"):
        images = api.images(name=IMAGE_REPOSITORY)
    for image in images:
        tags = [tag.rpartition("/")[2] for tag in image.get("RepoTags") or ()]  # Podman adds a registry
        for tag in tags:
            shared = find_shared_name(tag)
            if shared in tags and tag.partition(".")[0] == f"{shared}{suffix}":
                with translate_sdk_errors(f"remove the tag {tag}", ignore=[404, 409]):
                    api.remove_image(tag, noprune=True)


def remove_replaced_images(api: APIClient, project: ComposeProject) -> None:
    """Remove the images that votesync has built for this project and that have no name any more, unless they are in use."""
    names = _list_image_names(project)
    with translate_sdk_errors("list the images"):
        images = api.images(filters={"dangling": True, "label": _NAME_LABEL})
    for image in images:
        if (image.get("Labels") or {}).get(_NAME_LABEL) not in names:
            continue
        with translate_sdk_errors("remove a replaced image", ignore=[404, 409]):
            if was_built_by_votesync(api, image):
                api.remove_image(image["Id"])


def _list_image_names(project: ComposeProject) -> list[str]:
    return list(dict.fromkeys(service.image for service in project.services))


def _list_declared_builds(project: ComposeProject) -> dict[str, Build]:
    """Return the build of each image that a service asks to have built. If several services do, the last one counts."""
    services = [service for service in project.services if service.name not in project.with_own_image]
    return {service.image: service.build for service in services if service.build is not None}


def _group_by_recipe(api: APIClient, project: ComposeProject, reader: ContentReader) -> list[tuple[_Recipe, list[str]]]:
    """Return the images that are votesync's to build, grouped by their builds. An image that is the user's is never replaced.

    Raises: EnvironmentFault.
    """
    declared = _list_declared_builds(project)
    builds = {each.image: each.build for each in project.services if each.build is not None} | declared
    groups: list[tuple[_Recipe, list[str]]] = []
    for name, build in builds.items():
        if all(recipe.build != build for recipe, _ in groups):
            groups.append((_read_recipe(project, build), []))
        recipe, names = next(group for group in groups if group[0].build == build)
        image = None if name in declared else find_image(api, name)
        if image is None or was_built_by_votesync(api, image):
            names.append(name)
        elif not _is_current(api, name, recipe, reader):
            print_progress(f"note: Your image {name} is used as it is. `docker compose build` would replace it.")
    return [(recipe, names) for recipe, names in groups if names]


def _read_recipe(project: ComposeProject, build: Build) -> _Recipe:
    """Read the context of a build. That of votesync itself counts as up to date, because `up` writes it before it builds.

    Raises: EnvironmentFault.
    """
    dockerfile = build.dockerfile or DOCKERFILE
    is_managed = build.context == project.managed_context and dockerfile == DOCKERFILE
    if not is_managed and not (build.context / dockerfile).is_file():
        raise EnvironmentFault(f"The build context {build.context} has no {dockerfile}.", "Fix `build` in the compose file.")
    base = build.args.get("BASE_IMAGE", "")
    if not base or len(build.args) > 1 or build.dockerfile or build.stage:
        return _Recipe(build, _UNKNOWN_CONTENT)
    source = context_files() if is_managed else read_source(build.context)
    if is_managed or source == context_files():
        return _Recipe(build, hash_files(source), is_ours=True, shared_name=image_name(base))
    if source[DOCKERFILE] == STANDALONE_DOCKERFILE.encode():
        return _Recipe(build, hash_files(source), is_ours=True)
    return _Recipe(build, hash_files(read_context(build.context)))


def _find_outdated(api: APIClient, recipe: _Recipe, names: Sequence[str], reader: ContentReader) -> tuple[str, list[str]]:
    """Return the name of an image that is up to date, or "" if there is none, and those of `names` that are not up to date."""
    outdated = [name for name in names if not _is_current(api, name, recipe, reader)]
    if recipe.shared_name and _is_current(api, recipe.shared_name, recipe, reader):
        return recipe.shared_name, outdated
    return next((name for name in names if name not in outdated), ""), outdated


def _ensure_built(api: APIClient, recipe: _Recipe, names: Sequence[str], reader: ContentReader) -> None:
    """Build an image unless one is up to date, and give it those of the names that belong to no image that is up to date."""
    current, outdated = _find_outdated(api, recipe, names, reader)
    if current:
        report_step(Step("image", recipe.shared_name or names[0], "up to date", "done"))
    else:
        current = recipe.shared_name or names[0]
        _pull_base_and_build(api, current, recipe.build, recipe.content, is_ours=recipe.is_ours)
    for name in outdated:
        if name != current:
            with translate_sdk_errors(f"tag the image {current}"):
                api.tag(current, *parse_repository_tag(name))


def _pull_base_and_build(api: APIClient, image: str, build: Build, content: str, *, is_ours: bool) -> None:
    base = build.args.get("BASE_IMAGE", "")
    if base:
        _ensure_present(api, base, f"{BASE_IMAGE_HINT}, run `docker pull {base}` with network access, {WITHOUT_DOCKER_HINT}.")
    report_step(Step("image", image, "building"), f"Building the image {image}" + (f" from {base}" if base else ""))
    build_image(api, image, build, {CONTENT_LABEL: content, _NAME_LABEL: image}, is_ours=is_ours)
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


def _is_current(api: APIClient, name: str, recipe: _Recipe, reader: ContentReader) -> bool:
    """Return whether an image has the content and the base of a recipe. A base that is not here cannot have changed."""
    image = None if recipe.content == _UNKNOWN_CONTENT else find_image(api, name)
    if image is None:
        return False
    base_layers = list_layers(find_image(api, recipe.build.args["BASE_IMAGE"]))
    return list_layers(image)[: len(base_layers)] == base_layers and reader.hash_content(image) == recipe.content


def _try_to_pull(api: APIClient, name: str) -> None:
    """Pull an image unless it exists. If that fails, say that the service's `build` applies, as it does for Compose."""
    try:
        _ensure_present(api, name, "It is built from the service's `build` instead.")
    except EnvironmentFault as error:
        print_progress(f"note: {error.message} {error.hint}")


def _ensure_present(api: APIClient, name: str, hint: str) -> str:
    """Pull an image unless it exists, and return its identity.

    Raises: EnvironmentFault.
    """
    image = find_image(api, name)
    if image is None:
        report_step(Step("image", name, "pulling"), f"Pulling the image {name}")
        pull_image(api, name, hint)
        image = find_image(api, name)
        if image is None:
            raise EnvironmentFault(f"The image {name} was pulled but cannot be found.", hint)
        report_step(Step("image", name, "pulled", "done"))
    return identify_image(api, image)
