"""Removes the tags and images that a project no longer needs, if votesync has made them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from docker.api.client import APIClient
from docker.errors import NotFound

from votesync_cli.cluster.engines.docker.images.build_context import find_shared_name
from votesync_cli.cluster.engines.docker.images.identity import find_image
from votesync_cli.cluster.engines.docker.images.record import read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.project.compose.images import is_generated_name
from votesync_cli.cluster.project.services import IMAGE_REPOSITORY, ComposeProject
from votesync_cli.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.errors import VotesyncError

_PARALLEL_REMOVALS = 10  # the connections that the SDK keeps
_LIST_ATTEMPTS = 5


def remove_project_tags(api: APIClient, project: ComposeProject) -> None:
    """Remove the generated tags of a project that are only other names for a shared image, also those of former services.

    A tag stays while a container has it, because a copy of a project has the same tags as its original.
    """
    images = _list_images(api, name=IMAGE_REPOSITORY)
    own_tags = []
    for image in images:
        tags = [_shorten_name(tag) for tag in image.get("RepoTags") or ()]
        own_tags += [tag for tag in tags if is_generated_name(project, tag) and find_shared_name(tag) in tags]
    if not own_tags:
        return
    with translate_sdk_errors("list the containers"):
        used = {_shorten_name(container["Image"]) for container in api.containers(all=True)}
    for tag in own_tags:
        if tag not in used:
            with translate_sdk_errors(f"remove the tag {tag}", ignore=[404, 409]):
                api.remove_image(tag, noprune=True)


def _list_images(api: APIClient, **options: Any) -> Sequence[Mapping[str, Any]]:
    """List images. The containerd store answers with 404 if somebody removes one meanwhile, so it is asked again."""
    with translate_sdk_errors("list the images"):
        for _ in range(_LIST_ATTEMPTS - 1):
            with suppress_and_log(NotFound):
                return list(api.images(**options))
        return list(api.images(**options))


def _shorten_name(name: str) -> str:
    return name.removeprefix("localhost/").removeprefix("docker.io/library/")


def remove_replaced_images(api: APIClient, project: ComposeProject) -> None:
    """Remove the images that the project's builds have created, unless they have a name, are in use, or are in the cache.

    Each is removed by itself. With the containerd store, pruning its parents would also remove those that are still needed.
    """
    record = read_image_record(project.state_dir)
    cached = {image_id for service in project.services for image_id in record.cache.get(service.image, ())}
    unneeded = [image_id for image_id in reversed(record.created) if image_id not in cached]
    if not unneeded:
        return
    has_classic_steps = any(record.cache.values())
    # A list of all images takes the containerd store long. It is needed only for the steps that the classic builder leaves.
    images = _list_images(api, all=True) if has_classic_steps else _list_images(api, filters={"dangling": True})
    parents = {image["Id"]: image.get("ParentId") for image in images}
    named = {image["Id"] for image in images if set(image.get("RepoTags") or ()) - {"<none>:<none>"}}
    if not has_classic_steps:
        named |= {tag.id for tag in record.tags.values()}.difference(parents)
    removed = set[str]()

    def remove(image_id: str) -> None:
        if _remove_unless_needed(api, image_id, parents):
            removed.add(image_id)

    # A step can go only after the next one. Other images go at once, so that the engine collects their garbage together.
    limit = 1 if has_classic_steps else _PARALLEL_REMOVALS
    change_in_parallel([image_id for image_id in unneeded if image_id not in named], remove, limit)
    if removed:
        record.created = [image_id for image_id in record.created if image_id not in removed]
        write_image_record(project.state_dir, record)


def _remove_unless_needed(api: APIClient, image_id: str, parents: dict[str, str | None]) -> bool:
    """Remove an image unless it has a name, is in use, or is in the `parents` of all images. Return whether it is gone."""
    # The caller has seen that a listed image has no name. The classic builder's IDs are shortened, and so not in the list.
    image = {"Id": image_id} if image_id in parents else find_image(api, image_id)
    if image is None:
        return True
    if image.get("RepoTags") or image["Id"] in list(parents.values()) or not remove_unused_image(api, image["Id"]):
        return False
    parents.pop(image["Id"], None)
    return True


def remove_unused_image(api: APIClient, image_id: str) -> bool:
    """Remove an image unless it is in use, and return whether it is gone."""
    try:
        with translate_sdk_errors("remove a replaced image", ignore=[404, 409]):
            api.remove_image(image_id, noprune=True)
            return True
    except VotesyncError:  # the engine answers with 500 if another project removes the same image at that moment
        if find_image(api, image_id) is None:
            log_suppressed_error()
            return True
        raise
    return False
