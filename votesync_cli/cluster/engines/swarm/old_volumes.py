"""Tells the user where data is that stays on the hosts, and how to read it there with Docker alone."""

import os
from collections.abc import Collection, Iterator, Sequence

from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.engines.swarm.create import volume_name
from votesync_cli.cluster.engines.swarm.mirror import REMOTE_OUTPUT
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE
from votesync_cli.output.advice import quote_word


def describe_old_volumes(project: ComposeProject, hosts: Sequence[labels.Host], names: Collection[str]) -> Iterator[str]:
    """Yield a sentence for each host that keeps data of these services, with the names of their volumes."""
    for host in hosts:
        if volumes := _find_volumes(project, host, names):
            place = f"the {'volumes' if len(volumes) > 1 else 'volume'} {', '.join(volumes.values())}"
            yield f"The old data of {', '.join(volumes)} stays on its host {host.name}, in {place}."
    for name in sorted(name for name in names if not labels.host_of(project, name, hosts)):
        yield f"The old data of {name} stays on its host, which has left the swarm."


def advise_on_unsaved_files(project: ComposeProject, hosts: Sequence[labels.Host], nodes: Collection[str], outlook: str) -> str:
    """Return the commands that copy the files of these nodes out of their volumes. Empty if no host has any of them.

    The `outlook` is a sentence on what becomes of the messages otherwise.
    """
    image = os.environ.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE
    if project.nodes:
        image = project.base_image or project.image
    reader = f"--entrypoint cat {quote_word(image)} /old/{REMOTE_OUTPUT}"
    commands = [
        f"On {host.name}: `docker run --rm -v {volume}:/old:ro {reader} > {volume}.txt`"
        for host in hosts
        for volume in _find_volumes(project, host, nodes).values()
    ]
    problem = f"The hosts may have acknowledged messages that this directory lacks. {outlook} To copy each node's file:"
    return "\n".join([problem, *commands]) if commands else ""


def _find_volumes(project: ComposeProject, host: labels.Host, names: Collection[str]) -> dict[str, str]:
    """Return the volumes that these services have on a host, by service."""
    placed = labels.read_host_labels(project, labels.VOLUME, [host])
    return {name: volume_name(project, name, placed[name]) for name in sorted(placed.keys() & names)}
