"""The images that the services run: built, pulled, or used as they are.

votesync moves a tag only if the generator writes that name, if the user's own `build` belongs to it, or if the tag still has
the ID that votesync gave it. Services with the same `build` share one build. votesync knows which files its own Dockerfiles
read, so it skips their build if nothing has changed. Any other Dockerfile goes to the engine unchanged, whose cache decides.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, cast

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from votesync_cli.advice import quote_word
from votesync_cli.cluster.engines.docker.build import BASE_IMAGE_HINT, build_image
from votesync_cli.cluster.engines.docker.build_context import context_files, image_name, is_standalone_dockerfile
from votesync_cli.cluster.engines.docker.build_output import BuildStep
from votesync_cli.cluster.engines.docker.image_content import (
    BASE_LABEL,
    CONTENT_LABEL,
    Source,
    SourceReader,
    has_recorded_name,
    hash_variables,
    list_layers,
    read_directory_source,
    read_label,
)
from votesync_cli.cluster.engines.docker.image_identity import identify_image
from votesync_cli.cluster.engines.docker.image_record import RecordedTag, read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.pull import pull_image
from votesync_cli.cluster.engines.docker.sdk_errors import WITHOUT_DOCKER_HINT, translate_sdk_errors
from votesync_cli.cluster.project.node_source import DOCKERFILE, read_source
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.progress import Step, print_progress, report_step

_FUTURE_IMAGE = "future"  # stands for the ID of an image that has yet to be built or pulled


class _Recipe(NamedTuple):
    """A build, and what votesync knows about its result.

    `content` is the hash of the source if the Dockerfile is one of votesync's, and otherwise empty. `shared_name` is the name
    under which votesync's own source is built once for all projects.
    """

    build: Build
    content: str = ""
    shared_name: str = ""


def ensure_images(api: APIClient, project: ComposeProject) -> dict[str, str]:
    """Make sure that the images of all services exist and are up to date, and return their identities by their names.

    Raises: EnvironmentFault if there is no suitable base image, or the engine cannot build.
    """
    declared = _list_declared_builds(project)
    for name in dict.fromkeys(service.image for service in project.services if service.name in project.with_own_image):
        if name not in declared and name not in project.never_pulled:
            _try_to_pull(api, name)
    builder = _Builder(api, project)
    for recipe, names in builder.group_by_recipe():
        builder.ensure_built(recipe, names)
    return {name: _identify_service_image(api, project, name) for name in _list_image_names(project)}


def predict_images(api: APIClient, project: ComposeProject) -> dict[str, str]:
    """Return what `ensure_images` would return, without building or pulling. An image that does not exist gets a made-up ID.

    Raises: EnvironmentFault.
    """
    builder = _Builder(api, project)
    sources = {name: name for name in _list_image_names(project)}
    for recipe, names in builder.group_by_recipe():
        if recipe.content or builder.has_older_source(recipe, names[0]):
            current, outdated = builder.find_outdated(recipe, names)
            sources.update(dict.fromkeys(outdated, current))
        else:
            print_progress(f"note: Only a build can tell whether the image {names[0]} is up to date. This plan assumes it.")
    images = {name: find_image(api, source) if source else None for name, source in sources.items()}
    return {name: identify_image(api, image) if image else _FUTURE_IMAGE for name, image in images.items()}


class _Builder:
    """Compares and builds the images of one project, and records the tags that it sets. Methods raise EnvironmentFault."""

    def __init__(self, api: APIClient, project: ComposeProject) -> None:
        self._api = api
        self._project = project
        self._reader = SourceReader(api)
        self._record = read_image_record(project.state_dir)

    def group_by_recipe(self) -> list[tuple[_Recipe, list[str]]]:
        """Return the names of the images that are votesync's to build, grouped by their builds. Print a note for each other."""
        declared = _list_declared_builds(self._project)
        builds = {each.image: each.build for each in self._project.services if each.build is not None} | declared
        groups: list[tuple[_Recipe, list[str]]] = []
        for name, build in builds.items():
            image = None if name in declared else find_image(self._api, name)
            if image is not None and not self._has_set_tag(name, image, build):
                print_progress(
                    f"note: Your image {name} is used as it is; `docker compose build` would replace it. If it has nothing of"
                    f" your own, run `docker rmi --force {quote_word(name)}`, so that `up` builds it and keeps it up to date."
                )
                continue
            if all(recipe.build != build for recipe, _ in groups):
                groups.append((_read_recipe(self._project, build), []))
            next(names for recipe, names in groups if recipe.build == build).append(name)
        return groups

    def _has_set_tag(self, name: str, image: Mapping[str, Any], build: Build) -> bool:
        """Return whether votesync gave a name its image. The node's image never replaces one from a Dockerfile of the user."""
        recorded = self._record.find_tag(name, image["Id"])
        if build.context == self._project.managed_context:
            return recorded is not None and bool(recorded.content)
        is_standalone = build.context == self._project.source_dir
        return recorded is not None or (is_standalone and has_recorded_name(self._api, image, name))

    def find_outdated(self, recipe: _Recipe, names: Sequence[str]) -> tuple[str, list[str]]:
        """Return the name of an image that is known to be up to date, or "", and those of `names` that are not."""
        outdated = [name for name in names if not self._is_current(name, recipe)]
        if recipe.shared_name and self._is_current(recipe.shared_name, recipe):
            return recipe.shared_name, outdated
        return next((name for name in names if name not in outdated), ""), outdated

    def has_older_source(self, recipe: _Recipe, name: str) -> bool:
        """Return whether an image of a standalone project has a `node_runtime` or a Dockerfile that the project has edited."""
        image = find_image(self._api, name) if recipe.build.context == self._project.source_dir else None
        if image is None:
            return False
        edited = read_source(recipe.build.context)
        return any(edited.get(path, data) != data for path, data in self._reader.read(image).files.items())

    def ensure_built(self, recipe: _Recipe, names: Sequence[str]) -> None:
        """Build an image unless one is known to be up to date, and move the other names to it."""
        current, outdated = self.find_outdated(recipe, names)
        if current:
            report_step(Step("image", recipe.shared_name or names[0], "up to date", "done"))
        elif self._fetch_base(recipe, names):
            current = recipe.shared_name or names[0]
            self._build(current, recipe)
        else:
            return
        if not outdated:
            return
        image = find_image(self._api, current)
        if image is None:
            raise EnvironmentFault(
                f"The image {current} was built but cannot be found.", "Check the engine's disk: docker system df."
            )
        for name in outdated:
            if name != current:
                self._move_tag(name, current)
            self._record.tags[name] = RecordedTag(image["Id"], recipe.content, recipe.build.args.get("BASE_IMAGE", ""))
        write_image_record(self._project.state_dir, self._record)

    def _fetch_base(self, recipe: _Recipe, names: Sequence[str]) -> bool:
        """Pull the base image unless it is here. Return False if that fails, but a Dockerfile of the user was built on it."""
        base = recipe.build.args.get("BASE_IMAGE", "")
        hint = f"{BASE_IMAGE_HINT}, run `docker pull {base}` with network access, {WITHOUT_DOCKER_HINT}."
        try:
            if base:
                _ensure_present(self._api, base, hint)
        except EnvironmentFault as error:
            recorded = self._record.tags.get(names[0])
            is_new_base = recorded is not None and recorded.base != base
            if recipe.content or is_new_base or not all(find_image(self._api, name) for name in names):
                raise
            print_progress(f"warning: {error.message} So {names[0]} is used as it is, without any edit since its last build.")
            return False
        return True

    def _build(self, name: str, recipe: _Recipe) -> None:
        base = recipe.build.args.get("BASE_IMAGE", "")
        report_step(Step("image", name, "building"), f"Building the image {name}" + (f" from {base}" if base else ""))
        if recipe.content:
            labels = {CONTENT_LABEL: recipe.content, BASE_LABEL: hash_variables(find_image(self._api, base) or {})}
            steps = build_image(self._api, self._project, name, recipe.build, labels)
        else:
            steps = self._build_users_dockerfile(name, recipe.build)
        if not recipe.shared_name:  # other projects use the shared image too, so it is never removed
            self._record.created += [step.new_layer for step in _list_last_stage(steps) if step.new_layer]
            self._record.cache[name] = [step.layer for step in steps[:-1] if step.layer]
        report_step(Step("image", name, "built", "done"))

    def _build_users_dockerfile(self, name: str, build: Build) -> list[BuildStep]:
        """Build it. If it extends the image that has its own name, begin from the same image each time, not from the result."""
        previous = (find_image(self._api, name) or {}).get("Id", "")
        start = previous
        base = self._record.bases.get(name)
        if base and self._record.find_tag(name, previous) and find_image(self._api, base):
            start = base
            self._move_tag(name, base)
        try:
            steps = build_image(self._api, self._project, name, build, {})
        except BaseException:
            if start != previous:
                self._move_tag(name, previous)
            raise
        self._record.bases.pop(name, None)
        if any(step.keyword == "FROM" and step.layer and start.startswith(f"sha256:{step.layer}") for step in steps):
            self._record.bases[name] = start
        return steps

    def _move_tag(self, name: str, image: str) -> None:
        with translate_sdk_errors(f"tag the image {image}"):
            self._api.tag(image, *parse_repository_tag(name))

    def _is_current(self, name: str, recipe: _Recipe) -> bool:
        """Return whether an image is known to have the source and the base of a recipe. A missing base has not changed."""
        image = find_image(self._api, name) if recipe.content else None
        if image is None:
            return False
        base = find_image(self._api, recipe.build.args["BASE_IMAGE"])
        base_layers = list_layers(base)
        if list_layers(image)[: len(base_layers)] != base_layers:
            return False
        if base is not None and read_label(image, BASE_LABEL) not in {"", hash_variables(base)}:
            return False
        if recorded := self._record.find_tag(name, image["Id"]):
            return recorded.content == recipe.content
        label = read_label(image, CONTENT_LABEL)
        if not label:
            return self._reader.read(image).compute_hash(with_modes=not recipe.shared_name) == recipe.content
        # An image on top of the shared one has its label too.
        labelled = find_image(self._api, recipe.shared_name) if recipe.shared_name else image
        return label == recipe.content and labelled is not None and labelled["Id"] == image["Id"]


def _list_last_stage(steps: Sequence[BuildStep]) -> Sequence[BuildStep]:
    """Return the steps from the last FROM on. No image shows that it needs an earlier stage, which other projects may use."""
    start = max((index for index, step in enumerate(steps) if step.keyword == "FROM"), default=0)
    return steps[start:]


def _list_image_names(project: ComposeProject) -> list[str]:
    return list(dict.fromkeys(service.image for service in project.services))


def _list_declared_builds(project: ComposeProject) -> dict[str, Build]:
    """Return the build of each image that a service asks to have built. If several services do, the last one counts."""
    services = [service for service in project.services if service.name not in project.with_own_image]
    return {service.image: service.build for service in services if service.build is not None}


def _read_recipe(project: ComposeProject, build: Build) -> _Recipe:
    """Read the source of a build. That of votesync itself counts as up to date, because `up` writes it before it builds.

    Raises: EnvironmentFault.
    """
    dockerfile = build.dockerfile or DOCKERFILE
    is_managed = build.context == project.managed_context and dockerfile == DOCKERFILE
    if not is_managed and not (build.context / dockerfile).is_file():
        raise EnvironmentFault(f"The build context {build.context} has no {dockerfile}.", "Fix `build` in the compose file.")
    base = build.args.get("BASE_IMAGE", "")
    if not base or len(build.args) > 1 or build.dockerfile or build.stage:
        return _Recipe(build)
    source = Source(context_files()) if is_managed else read_directory_source(build.context)
    if is_managed or source.files == context_files():
        return _Recipe(build, source.compute_hash(with_modes=False), image_name(base))
    if is_standalone_dockerfile(source.files[DOCKERFILE]):
        return _Recipe(build, source.compute_hash(with_modes=True))
    return _Recipe(build)


def find_image(api: APIClient, name: str) -> Mapping[str, Any] | None:
    """Return the result of `docker image inspect`, or None if there is no such image."""
    image = None
    with translate_sdk_errors(f"inspect the image {name}", ignore=[404]):
        image = api.inspect_image(name)  # type: ignore[no-untyped-call]  # the stubs give it none
    return cast("Mapping[str, Any] | None", image)


def _try_to_pull(api: APIClient, name: str) -> None:
    """Pull an image unless it exists. If that fails, say that the service's `build` applies, as it does for Compose."""
    try:
        _ensure_present(api, name, "It is built from the service's `build` instead.")
    except EnvironmentFault as error:
        print_progress(f"note: {error.message} {error.hint}")


def _identify_service_image(api: APIClient, project: ComposeProject, name: str) -> str:
    """Return the identity of an image of the project. A missing one is pulled, unless the compose file forbids that.

    Raises: EnvironmentFault.
    """
    hint = f"Build it or pull it first: docker pull {name}."
    if name in project.never_pulled and find_image(api, name) is None:
        raise EnvironmentFault(f"The image {name} is not on this machine, and its `pull_policy` is `never`.", hint)
    return identify_image(api, _ensure_present(api, name, hint))


def _ensure_present(api: APIClient, name: str, hint: str) -> Mapping[str, Any]:
    """Pull an image unless it exists, and return it as `docker image inspect` shows it.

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
    return image
