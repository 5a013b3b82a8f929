"""Recognizes the forms that images had in the projects of 0.6.0 to 0.11.0. Nothing else needs these.

Up to 0.6.0, all services of all projects had one tag. In 0.7.0, the first service built the image for all. 0.8.0 recorded in a
label under which name it had built an image.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from votesync_cli.cluster.project.node_source import DOCKERFILE, hash_files
from votesync_cli.cluster.project.services import IMAGE_REPOSITORY, ComposeProject, Service

_STANDALONE_DOCKERFILE_HASHES = {
    "a69becca0692",  # 0.7.0 and 0.8.0
    "6e4ae5e57074",  # 0.9.0 and 0.10.0
    "dabf660863ab",  # 0.11.0
}
_NAME_LABEL = "io.votesync.built-as"


def is_tag_of_all_projects(shared_settings: Mapping[str, Any], image: str) -> bool:
    """Return whether this is the one tag that all services of a file have up to 0.6.0. Only later files have `pull_policy`."""
    is_generated = shared_settings.get("image") == image and "pull_policy" not in shared_settings
    return is_generated and bool(re.fullmatch(f"{IMAGE_REPOSITORY}:[0-9a-f]{{12}}", image))


def has_one_builder(shared_settings: Mapping[str, Any]) -> bool:
    """Return whether a generated file has the form of 0.7.0, in which the first service builds the image for all."""
    return "image" in shared_settings and "build" not in shared_settings


def choose_builders(project: ComposeProject, first_service: str, generated: list[Service]) -> list[str]:
    """Return the services that get `build` in the form of 0.7.0, or none if the overrides do not need that form.

    That is the first service. If an override gives it another image, the next one with the `generated` image builds that.
    """
    if not project.overrides_images:
        return []
    needs_builder = all(service.build is None for service in generated)
    return [first_service, *(service.name for service in generated[:1] if needs_builder)]


def describe_different_images(project: ComposeProject) -> str:
    """Return a warning if an override gives only some nodes another image. In 0.7.0, the first service's build reached all."""
    if project.settings.get("node_image") or not project.overrides_images:
        return ""
    compared = list(project.nodes)
    if project.links is not None:  # with nodes of the user's own, this is the first service
        is_changed_alone = all(_has_generated_build(project, node) for node in project.nodes)
        compared = [project.links, *compared] if is_changed_alone else compared
    first, *others = compared
    different = [service.name for service in others if not _has_same_image(project, service, first)]
    if not different:
        return ""
    files = " or ".join(file.name for file in project.overrides)
    more = f" and {len(different) - 1} more" if len(different) > 1 else ""
    return (
        f"With {files}, {first.name} runs another image than {different[0]}{more}."
        " If they are to run the same one, give each of them that `build` or `image`."
    )


def _has_generated_build(project: ComposeProject, service: Service) -> bool:
    if service.build is None or service.name in project.with_own_image:
        return False
    return service.build.context == (project.directory if project.settings.get("standalone") else project.managed_context)


def _has_same_image(project: ComposeProject, one: Service, other: Service) -> bool:
    are_built = one.build is not None and project.with_own_image.isdisjoint({one.name, other.name})
    return one.image == other.image or (are_built and one.build == other.build)


def is_old_standalone_dockerfile(data: bytes) -> bool:
    """Return whether this is the unedited Dockerfile of a standalone project of 0.7.0 to 0.11.0."""
    return hash_files({DOCKERFILE: data}) in _STANDALONE_DOCKERFILE_HASHES


def was_built_under_name(name: str, labels: Mapping[str, str], last_step: str) -> bool:
    """Return whether 0.8.0 has built this very image under this name. Its labels are the last step of such a build."""
    return labels.get(_NAME_LABEL) == name and "io.votesync.content" in last_step
