"""Recognizes forms of images that votesync no longer writes, and that `upgrade` cannot convert.

They remain in compose files that the user has edited, in the Dockerfile of a standalone project, and in images that exist.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from votesync_cli.cluster.project.node_source import DOCKERFILE, hash_files
from votesync_cli.cluster.project.services import IMAGE_REPOSITORY

_STANDALONE_DOCKERFILE_HASHES = {
    "a69becca0692",  # 0.7.0 and 0.8.0
    "6e4ae5e57074",  # 0.9.0 and 0.10.0
    "dabf660863ab",  # 0.11.0
}
_NAME_LABEL = "io.votesync.built-as"


def is_tag_of_all_projects(shared_settings: Mapping[str, Any], image: str) -> bool:
    """Return whether this is a generated tag without the project's name. A file with such a tag has no `pull_policy`."""
    is_generated = shared_settings.get("image") == image and "pull_policy" not in shared_settings
    return is_generated and bool(re.fullmatch(f"{IMAGE_REPOSITORY}:[0-9a-f]{{12}}", image))


def has_one_builder(shared_settings: Mapping[str, Any]) -> bool:
    """Return whether the services of a generated file inherit no `build`, so that the first one builds the image for all."""
    return "image" in shared_settings and "build" not in shared_settings


def is_old_standalone_dockerfile(data: bytes) -> bool:
    """Return whether this is a Dockerfile that votesync has given to a standalone project, without any edit."""
    return hash_files({DOCKERFILE: data}) in _STANDALONE_DOCKERFILE_HASHES


def was_built_under_name(name: str, labels: Mapping[str, str], last_step: str) -> bool:
    """Return whether a label says that votesync has built this very image under this name, and not only its base image."""
    return labels.get(_NAME_LABEL) == name and "io.votesync.content" in last_step
