"""Lets Compose build and pull the images of a hand-written project.

Without BuildKit, Compose cannot leave the cluster's data out of a context. Then `builder` builds what it can.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from docker.api.client import APIClient

from votesync_cli.cluster.engines.docker.compose_tool import ComposeTool
from votesync_cli.cluster.engines.docker.images.build_output import (
    explain_buildkit_failure,
    read_buildkit_step,
)
from votesync_cli.cluster.engines.docker.images.builder import ImageBuilder, fetch_base, list_declared_builds, note_own_image
from votesync_cli.cluster.engines.docker.images.buildkit import copy_dockerfile, has_buildkit, open_build_directory
from votesync_cli.cluster.engines.docker.images.composed_images import EqualImages
from votesync_cli.cluster.engines.docker.images.context_archive import warn_of_private_keys
from votesync_cli.cluster.engines.docker.images.identity import find_image, identify_image
from votesync_cli.cluster.engines.docker.images.provision import pull_own_images
from votesync_cli.cluster.engines.docker.images.record import RecordedTag, read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.images.tags import starting_from_base
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.errors import VotesyncError
from votesync_cli.progress import ProgressStep, print_warning, report_activity, report_step


class _Target(NamedTuple):
    """An `image` that a `service` builds. `build` is None unless its context and its Dockerfile are on this machine.

    Targets with the same build have the same `title` in messages.
    """

    image: str
    service: str
    build: Build | None
    title: str


def ensure_composed_images(
    api: APIClient,
    project: ComposeProject,
    compose: ComposeTool,
    others: Sequence[str],
    containers: Sequence[Mapping[str, Any]],
) -> dict[str, str]:
    """Bring the images of the nodes, the clients and these `others` up to date, and return their identities by their names.

    `containers` are those that exist. Raises: EnvironmentFault.
    """
    pull_own_images(api, project)
    names = {name: _name_image(project, compose, name) for name in others} | {
        each.name: each.image for each in project.services
    }
    targets = _list_targets(api, project, compose, names)
    images = EqualImages(api, project, {each.image: each.build for each in targets}, containers, names)
    with images.hold():
        built = [
            each
            for stage in _split_into_stages(project, targets, names)
            for each in _build_what_is_needed(api, project, compose, stage)
        ]
        _record_images(project, built, images.inspect_results())
        images.restore()
    for title in dict.fromkeys(each.title for each in built):
        has_changed = any(images.has_changed(each.image) for each in built if each.title == title)
        report_step(ProgressStep("image", title, "built" if has_changed else "up to date", "done"))
    # Of the services with one image the last one pulls it, so those whose policy asks the registry come last.
    pulled = {names[name]: name for name in sorted(names, key=compose.is_pulled_again) if names[name] not in images.current}
    _pull(api, compose, pulled)
    found = {**images.current, **{name: find_image(api, name) for name in pulled}}
    return {name: identify_image(api, image) for name, image in found.items() if image}


def _name_image(project: ComposeProject, compose: ComposeTool, name: str) -> str:
    return str(compose.services.get(name, {}).get("image") or f"{project.name}-{name}")


def _list_targets(api: APIClient, project: ComposeProject, compose: ComposeTool, images: Mapping[str, str]) -> list[_Target]:
    """Return the builds of the `images`, which are by service, also if another service has that `build`."""
    builders = {}
    for name in (*(name for name in compose.services if name not in images), *images):  # of several, the last one counts
        section = compose.services.get(name, {})
        image = images.get(name) or _name_image(project, compose, name)
        if section.get("build") and image in images.values() and not (name in project.with_own_image and image in builders):
            builders[image] = name
    record = read_image_record(project.state_dir)
    for image in {images[name] for name in project.with_own_image}.difference(list_declared_builds(project)):
        if (found := find_image(api, image)) and not record.find_tag(image, found["Id"]):
            note_own_image(image)
            builders.pop(image, None)
    sections = {image: compose.services[name]["build"] for image, name in builders.items()}
    targets = []
    for image, section in sections.items():
        first, *rest = (other for other in sections if sections[other] == section)
        title = f"{first} and {len(rest)} more" if rest else first
        targets.append(_Target(image, builders[image], _read_build(section, project.directory), title))
    return targets


def _split_into_stages(project: ComposeProject, targets: Sequence[_Target], images: Mapping[str, str]) -> list[list[_Target]]:
    """Return the builds of the cluster, and then the others in the order of their start. `images` are by service.

    A Dockerfile may use any image of an earlier stage. Compose runs the builds of one stage at the same time.
    """
    cluster = [service.name for service in project.services]
    nodes = {node.name for node in project.nodes} - project.checkers
    stages = []
    for group in (cluster, *project.dependencies.group_by_start(nodes), images):
        titles = {target.title for target in targets if target.image in map(images.get, group)}
        stages.append([target for target in targets if target.title in titles])
        targets = [target for target in targets if target.title not in titles]
    return stages


def _read_build(section: Mapping[str, Any], directory: Path) -> Build | None:
    arguments = {name: value for name, value in (section.get("args") or {}).items() if value is not None}
    build = Build(directory / section.get("context", "."), arguments, section.get("dockerfile", ""))
    return build if not section.get("dockerfile_inline") and build.dockerfile_path.is_file() else None


def _build_what_is_needed(
    api: APIClient, project: ComposeProject, compose: ComposeTool, targets: Sequence[_Target]
) -> Sequence[_Target]:
    """Do what `_build` does. If only the builds of services outside of the cluster fail, use their images that exist."""
    try:
        return _build(api, project, compose, targets)
    except VotesyncError:
        declared = {service.image for service in project.services if compose.services.get(service.name, {}).get("build")}
        optional = [each for each in targets if each.image not in declared and find_image(api, each.image)]
        if not optional:
            raise
        log_suppressed_error()
    built = list(_build(api, project, compose, [each for each in targets if each not in optional]))
    for each in optional:  # one at a time, since one failure cancels the other builds
        try:
            built += _build(api, project, compose, [each])
        except VotesyncError as error:
            print_warning(f"{error.message} Continuing with the image that exists: {each.image} (from {each.service}).")
            report_step(ProgressStep("image", each.title, "not built", "done"))
    return built


def _build(api: APIClient, project: ComposeProject, compose: ComposeTool, targets: Sequence[_Target]) -> Sequence[_Target]:
    """Build the images, and return those that Compose has built."""
    if not targets:
        return []
    if has_buildkit(api):
        targets = _fetch_bases(api, project, targets)
        _build_with_compose(api, project, compose, targets)
        return targets
    readable = {service.image for service in project.services if service.build is not None}
    sources = {target.title: target.image for target in targets if target.image in readable}
    rest = [target for target in targets if target.title not in sources]
    builder = ImageBuilder(api, project)
    groups = builder.group_by_recipe()
    for _, names in groups:  # a job may have the build of a node
        names.extend(each.image for each in targets if each.image not in readable and sources.get(each.title) in names)
    if sources:
        builder.build_all(groups)
    _build_with_compose(api, project, compose, rest)
    return rest


def _fetch_bases(api: APIClient, project: ComposeProject, targets: Sequence[_Target]) -> list[_Target]:
    """Pull each base image, for which BuildKit would need the network at every build. Return the targets that can be built."""
    record = read_image_record(project.state_dir)
    without_base = set()
    for title, build in {target.title: target.build for target in targets if target.build is not None}.items():
        if not fetch_base(api, record, build, [each.image for each in targets if each.title == title], is_ours=False):
            without_base.add(title)
    return [target for target in targets if target.title not in without_base]


def _build_with_compose(api: APIClient, project: ComposeProject, compose: ComposeTool, targets: Sequence[_Target]) -> None:
    if not targets:
        return
    titles = list(dict.fromkeys(target.title for target in targets))
    for title in titles:
        report_step(ProgressStep("image", title, "building"), f"Building the image {title}")

    def report_progress(line: str) -> None:
        if len(titles) == 1 and (step := read_buildkit_step(line)):
            report_step(ProgressStep("image", titles[0], "building", detail=f"step {step.number} of {step.total}"))

    record = read_image_record(project.state_dir)
    builds = {target.title: target.build for target in targets if target.build is not None}
    warn_of_private_keys(project, builds.values())
    with open_build_directory(project) as directory, contextlib.ExitStack() as bases:
        copies = {title: copy_dockerfile(project, build, directory) for title, build in builds.items()}
        dockerfiles = {target.service: copies[target.title] for target in targets if target.title in copies}
        for name in compose.services.keys() - dockerfiles.keys():  # Compose also builds those in `additional_contexts`
            section = compose.services[name].get("build")
            if section and (build := _read_build(section, project.directory)):
                dockerfiles[name] = copy_dockerfile(project, build, directory)
        for target in targets:
            if target.build is not None:
                bases.enter_context(starting_from_base(api, record, target.image, target.build))
        output = compose.build([target.service for target in targets], dockerfiles, directory, report_progress)
        if output.has_failed:  # its last line names the service, if it has built several
            failed = next((target for target in targets if f"target {target.service}:" in output.last_line), targets[0])
            raise explain_buildkit_failure(output, failed.image, failed.build or Build(project.directory))
    write_image_record(project.state_dir, record)


def _record_images(project: ComposeProject, targets: Sequence[_Target], images: Mapping[str, Mapping[str, Any]]) -> None:
    """Record the results of the builds, so that they are removed once they have been replaced."""
    record = read_image_record(project.state_dir)
    for target in targets:
        if image := images.get(target.image):
            base = target.build.args.get("BASE_IMAGE", "") if target.build else ""
            record.tags[target.image] = RecordedTag(image["Id"], "", base)
            if image["Id"] not in record.created:
                record.created.append(image["Id"])
    if targets:
        write_image_record(project.state_dir, record)


def _pull(api: APIClient, compose: ComposeTool, services: Mapping[str, str]) -> None:
    """Pull what `compose up` would, so that it is known beforehand which containers that replaces. `services` are by image."""
    missing = [name for image, name in services.items() if find_image(api, image) is None]
    names = [name for name in services.values() if name in missing or compose.is_pulled_again(name)]
    if not names:
        return
    report_activity("Pulling images", f"Pulling the images of {', '.join(names)}")
    try:
        compose.pull(names)
    except VotesyncError as error:
        if missing:
            raise
        print_warning(error.message)
        log_suppressed_error()
    report_activity("")
