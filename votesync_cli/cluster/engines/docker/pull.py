"""Pulls an image, shows how far the pull has come, and says why it failed."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from votesync_cli.cluster.engines.docker.sdk_errors import (
    is_sdk_failure,
    known_error,
)
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.progress import Step, report_step
from votesync_cli.result import plural


def pull_image(api: APIClient, name: str, hint: str) -> None:
    """Pull an image.

    Raises: EnvironmentFault, with `hint` if the image cannot be had.
    """
    repository, tag = parse_repository_tag(name)
    complete_layers: set[str] = set()
    try:
        for event in api.pull(repository, tag=tag or "latest", stream=True, decode=True):
            if reason := read_event_error(event):
                raise _pull_error(name, reason, hint)
            if event.get("status") == "Pull complete":
                complete_layers.add(str(event.get("id")))
                layers = plural(len(complete_layers), "layer")
                report_step(Step("image", name, "pulling", detail=layers), f"Pulling {name}: {layers}")
    except Exception as error:
        if not is_sdk_failure(error):
            raise
        raise _pull_error(name, str(getattr(error, "explanation", None) or error), hint) from None


def read_event_error(event: Mapping[str, Any]) -> str:
    """Return the error that an event of a pull or a build reports, or "". The field `error` is deprecated."""
    return str((event.get("errorDetail") or {}).get("message") or event.get("error") or "")


def _pull_error(name: str, reason: str, hint: str) -> VotesyncError:
    short_reason = re.sub(r'^(?:Get|Head) "\S+": ', "", " ".join(reason.split())).rstrip(".")
    missing = EnvironmentFault(f"The image {name} is not on this machine and cannot be pulled: {short_reason}.", hint)
    return known_error(reason, f"pull {name}") or missing
