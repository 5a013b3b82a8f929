"""Removes all that the engine has of a project whose name only votesync uses, without a grace period."""

from typing import Any

from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.sdk_errors import GONE_STATUSES, translate_sdk_errors
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.project.services import ComposeProject


def erase_resources(api: Any, project: ComposeProject, *, with_images: bool) -> None:
    """Remove the containers, networks and volumes. The layers of an image stay, so that the next build is quick."""
    filters = labels.compose_filter(project)

    def remove_container(summary: dict[str, Any]) -> None:
        with translate_sdk_errors("remove a container", ignore=GONE_STATUSES):
            api.remove_container(summary["Id"], force=True, v=True)

    change_in_parallel(api.containers(all=True, filters=filters), remove_container, 8)
    for network in api.networks(filters=filters):
        api.remove_network(network["Id"])
    for volume in api.volumes(filters)["Volumes"] or ():
        api.remove_volume(volume["Name"])
    for image in api.images(f"{project.name}*") if with_images else ():
        for tag in image["RepoTags"]:
            if tag.rpartition("/")[2].startswith(project.name):
                api.remove_image(tag, noprune=True)
