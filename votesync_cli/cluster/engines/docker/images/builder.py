"""Compares the images of a project with their sources, and builds those that may have changed.

votesync moves a tag only if the generator writes that name, if the user's own `build` belongs to it, or if the tag still has
the ID that votesync gave it. Services with the same `build` share one build. votesync knows which files its own Dockerfiles
read, so it skips their build if nothing has changed. Any other Dockerfile goes to Docker's own builder, whose cache decides.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from docker.api.client import APIClient

from votesync_cli.advice import quote_word
from votesync_cli.cluster.engines.docker.images.build import BASE_IMAGE_HINT, build_image, build_with_buildkit
from votesync_cli.cluster.engines.docker.images.build_context import context_files, image_name, is_standalone_dockerfile
from votesync_cli.cluster.engines.docker.images.build_output import (
    BuildStep,
    explain_buildkit_failure,
)
from votesync_cli.cluster.engines.docker.images.buildkit import (
    NeedsBuildKit,
    has_buildkit,
    has_here_document,
    is_from_buildkit,
    is_podman,
)
from votesync_cli.cluster.engines.docker.images.content import (
    BASE_LABEL,
    CONTENT_LABEL,
    Source,
    SourceReader,
    hash_variables,
    list_layers,
    read_directory_source,
    read_label,
    read_last_step,
)
from votesync_cli.cluster.engines.docker.images.context_archive import warn_of_private_keys
from votesync_cli.cluster.engines.docker.images.identity import find_image, find_images
from votesync_cli.cluster.engines.docker.images.pull import pull_image
from votesync_cli.cluster.engines.docker.images.record import ImageRecord, RecordedTag, read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.images.tags import move_tag, read_base_image, starting_from_base
from votesync_cli.cluster.engines.docker.sdk_errors import WITHOUT_DOCKER_HINT
from votesync_cli.cluster.project.node_source import DOCKERFILE, read_source
from votesync_cli.cluster.project.old_images import was_built_under_name
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.errors import EnvironmentFault
from votesync_cli.progress import ProgressStep, print_note, print_warning, report_step


class _Recipe(NamedTuple):
    """A build, and what votesync knows about its result.

    `content` is the hash of the source if the Dockerfile is one of votesync's, and otherwise empty. `shared_name` is the name
    under which votesync's own source is built once for all projects.
    """

    build: Build
    content: str = ""
    shared_name: str = ""


class ImageBuilder:
    """Compares and builds the images of one project, and records the tags that it sets. Methods raise EnvironmentFault."""

    def __init__(self, api: APIClient, project: ComposeProject) -> None:
        self._api = api
        self._project = project
        self._reader = SourceReader(api)
        self._record = read_image_record(project.state_dir)

    def group_by_recipe(self) -> list[tuple[_Recipe, list[str]]]:
        """Return the names of the images that are votesync's to build, grouped by their builds. Print a note for each other."""
        declared = list_declared_builds(self._project)
        builds = {each.image: each.build for each in self._project.services if each.build is not None} | declared
        groups: list[tuple[_Recipe, list[str]]] = []
        for name, build in builds.items():
            image = None if name in declared else find_image(self._api, name)
            if image is not None and not self._has_set_tag(name, image, build):
                note_own_image(name)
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
        if recorded is not None or build.context != self._project.source_dir:
            return recorded is not None
        labels = (image.get("Config") or {}).get("Labels") or {}
        return was_built_under_name(name, labels, read_last_step(self._api, image).get("CreatedBy", ""))

    def find_outdated(self, recipe: _Recipe, names: Sequence[str]) -> tuple[str, list[str]]:
        """Return the name of an image that is known to be up to date, or "", and those of `names` that are not."""
        if not recipe.content:
            return "", list(names)
        images = find_images(self._api, filter(None, [recipe.build.args["BASE_IMAGE"], recipe.shared_name, *names]))
        outdated = [name for name in names if not self._is_current(name, recipe, images)]
        if self._is_current(recipe.shared_name, recipe, images):
            return recipe.shared_name, outdated
        return next((name for name in names if name not in outdated), ""), outdated

    def has_older_source(self, recipe: _Recipe, name: str) -> bool:
        """Return whether an image of a standalone project has a `node_runtime` or a Dockerfile that the project has edited."""
        image = find_image(self._api, name) if recipe.build.context == self._project.source_dir else None
        if image is None:
            return False
        edited = read_source(recipe.build.context)
        return any(edited.get(path, data) != data for path, data in self._reader.read(image).files.items())

    def build_all(self, groups: Sequence[tuple[_Recipe, list[str]]]) -> None:
        """Bring these images up to date. A Dockerfile of the user's goes to BuildKit, or to the classic builder without it."""
        with_buildkit = not all(recipe.content for recipe, _ in groups) and has_buildkit(self._api)
        for recipe, names in groups:
            self._ensure_built(recipe, names, with_buildkit=with_buildkit and not recipe.content)

    def _ensure_built(self, recipe: _Recipe, names: Sequence[str], *, with_buildkit: bool) -> None:
        """Build an image unless one is known to be up to date, and move the other names to it."""
        current, outdated = self.find_outdated(recipe, names)
        is_removable = False
        if current:
            report_step(ProgressStep("image", recipe.shared_name or names[0], "up to date", "done"))
        elif fetch_base(self._api, self._record, recipe.build, names, is_ours=bool(recipe.content)):
            current = recipe.shared_name or names[0]
            try:
                steps = self._build(current, recipe, with_buildkit=with_buildkit)
            except NeedsBuildKit as error:
                self._accept_prebuilt(recipe.build, names, error)
                return
            is_removable = not steps and not recipe.shared_name  # the classic builder's images are recorded with its steps
        else:
            return
        if outdated:
            self._record_result(outdated, recipe, current, is_removable=is_removable)

    def _record_result(self, names: Sequence[str], recipe: _Recipe, source: str, *, is_removable: bool) -> None:
        """Give these names to the image `source`, and record that. With `is_removable`, it goes once it has lost its names."""
        image = find_image(self._api, source)
        if image is None:
            raise EnvironmentFault(
                f"The image {source} was built but cannot be found.", "Check the engine's disk: docker system df."
            )
        for name in names:
            if name != source:
                move_tag(self._api, name, source)
            self._record.tags[name] = RecordedTag(image["Id"], recipe.content, recipe.build.args.get("BASE_IMAGE", ""))
        if is_removable and image["Id"] not in self._record.created:
            self._record.created.append(image["Id"])
        write_image_record(self._project.state_dir, self._record)

    def _accept_prebuilt(self, build: Build, names: Sequence[str], error: NeedsBuildKit) -> None:
        """Use the images that BuildKit has built under these names. If there are none, raise an error for all of the names."""
        images = [find_image(self._api, name) for name in names]
        if not all(image and is_from_buildkit(self._api, image) for image in images):
            raise NeedsBuildKit(build, names, error.reason) from None
        print_note(f"{error.message} So {names[0]} is used as BuildKit has built it, without any edit since.")

    def _build(self, name: str, recipe: _Recipe, *, with_buildkit: bool) -> list[BuildStep]:
        base = read_base_image(recipe.build)
        report_step(ProgressStep("image", name, "building"), f"Building the image {name}" + (f" from {base}" if base else ""))
        old_id = None if recipe.content else (find_image(self._api, name) or {}).get("Id")
        if recipe.content:
            steps = self._build_our_dockerfile(name, recipe)
        else:
            steps = self._build_users_dockerfile(name, recipe.build, with_buildkit=with_buildkit)
        if not recipe.shared_name:  # other projects use the shared image too, so it is never removed
            self._record.created += [step.new_layer for step in _list_last_stage(steps) if step.new_layer]
            self._record.cache[name] = [step.layer for step in steps[:-1] if step.layer]
        is_unchanged = old_id is not None and old_id == (find_image(self._api, name) or {}).get("Id")
        report_step(ProgressStep("image", name, "up to date" if is_unchanged else "built", "done"))
        return steps

    def _build_our_dockerfile(self, name: str, recipe: _Recipe) -> list[BuildStep]:
        """Build it with BuildKit, which is faster, or with the classic builder if BuildKit does not build for this engine."""
        base = find_image(self._api, recipe.build.args["BASE_IMAGE"]) or {}
        labels = {CONTENT_LABEL: recipe.content, BASE_LABEL: hash_variables(base)}
        if has_buildkit(self._api):
            output = build_with_buildkit(self._project, name, recipe.build, labels)
            if output.has_failed:
                raise explain_buildkit_failure(output, name, recipe.build)
            # The docker command may be a wrapper that builds on another engine.
            if read_label(find_image(self._api, name) or {}, CONTENT_LABEL) == recipe.content:
                return []
            print_note(f"BuildKit has built {name} on another engine. Using the classic builder.")
        return build_image(self._api, self._project, name, recipe.build, labels)

    def _build_users_dockerfile(self, name: str, build: Build, *, with_buildkit: bool) -> list[BuildStep]:
        """Build it. Only the classic builder returns steps."""
        if not with_buildkit and has_here_document(build) and not is_podman(self._api):
            raise NeedsBuildKit(build, [name], "it has a here-document")
        warn_of_private_keys(self._project, [build])
        with starting_from_base(self._api, self._record, name, build):
            if with_buildkit and (output := build_with_buildkit(self._project, name, build, {})).has_failed:
                raise explain_buildkit_failure(output, name, build)
            return [] if with_buildkit else build_image(self._api, self._project, name, build, {})

    def _is_current(self, name: str, recipe: _Recipe, images: Mapping[str, Mapping[str, Any]]) -> bool:
        """Return whether an image is known to have the source and the base of a recipe. A missing base has not changed."""
        image = images.get(name)
        if image is None:
            return False
        base = images.get(recipe.build.args["BASE_IMAGE"])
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
        labelled = images.get(recipe.shared_name) if recipe.shared_name else image
        return label == recipe.content and labelled is not None and labelled["Id"] == image["Id"]


def fetch_base(api: APIClient, record: ImageRecord, build: Build, names: Sequence[str], *, is_ours: bool) -> bool:
    """Pull the base image unless it is here. Return False if that fails, but a Dockerfile of the user was built on it."""
    base = read_base_image(build)
    hint = f"{BASE_IMAGE_HINT}, run `docker pull {base}` with network access, {WITHOUT_DOCKER_HINT}."
    try:
        if base:
            ensure_present(api, base, hint)
    except EnvironmentFault as error:
        recorded = record.tags.get(names[0])
        is_new_base = recorded is not None and recorded.base != base
        if is_ours or is_new_base or not all(find_image(api, name) for name in names):
            raise
        print_warning(f"{error.message} So {names[0]} is used as it is, without any edit since its last build.")
        log_suppressed_error()
        return False
    return True


def note_own_image(name: str) -> None:
    """Say that an image which the user has named is not built."""
    print_note(
        f"Your image {name} is used as it is; `docker compose build` would replace it. If it has nothing of"
        f" your own, run `docker rmi --force {quote_word(name)}`, so that `up` builds it and keeps it up to date."
    )


def _list_last_stage(steps: Sequence[BuildStep]) -> Sequence[BuildStep]:
    """Return the steps from the last FROM on. No image shows that it needs an earlier stage, which other projects may use."""
    start = max((index for index, step in enumerate(steps) if step.keyword == "FROM"), default=0)
    return steps[start:]


def list_declared_builds(project: ComposeProject) -> dict[str, Build]:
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


def ensure_present(api: APIClient, name: str, hint: str) -> Mapping[str, Any]:
    """Pull an image unless it exists, and return it as `docker image inspect` shows it.

    Raises: EnvironmentFault.
    """
    image = find_image(api, name)
    if image is None:
        report_step(ProgressStep("image", name, "pulling"), f"Pulling the image {name}")
        pull_image(api, name, hint)
        image = find_image(api, name)
        if image is None:
            raise EnvironmentFault(f"The image {name} was pulled but cannot be found.", hint)
        report_step(ProgressStep("image", name, "pulled", "done"))
    return image
