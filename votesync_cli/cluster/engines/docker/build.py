"""Builds an image, shows the steps of the build, and says why it failed."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from textwrap import shorten
from typing import Any

from docker.api.client import APIClient
from docker.errors import APIError, DockerException

from votesync_cli.cluster.engines.docker.build_context import (
    NO_PYTHON_EXIT_CODE,
)
from votesync_cli.cluster.engines.docker.pull import read_event_error
from votesync_cli.cluster.engines.docker.registry_auth import without_logins
from votesync_cli.cluster.engines.docker.sdk_errors import (
    error_from_text,
    known_error,
    translate_sdk_errors,
)
from votesync_cli.cluster.project.node_source import DOCKERFILE
from votesync_cli.cluster.project.services import Build
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.progress import Step, print_progress, report_step

BASE_IMAGE_HINT = "Name an image on this machine with Python 3.11 or newer: --base-image NAME (`docker images` lists them)"
_STEP = re.compile(r"Step (\d+)/(\d+) : (\S.*)")
_CREATED_LAYER = re.compile(r"^ ---> ([0-9a-f]{12})$", re.MULTILINE)
_CONTROL_CODES = re.compile(r"\x1b\[[\d;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
# How the engine's classic builder, the only one that the SDK can use, fails on the newer syntax of Dockerfiles.
_BUILDKIT_ERROR = re.compile(r"requires BuildKit|unknown flag: |failed to parse platform", re.IGNORECASE)
_HERE_DOCUMENT = re.compile(r"""^\s*(?:RUN|COPY|ADD)\b.*\s<<-?["']?[A-Za-z_]""", re.IGNORECASE | re.MULTILINE)
_FAILED_BUILD_LINES = 20  # how much of the output of a failed build is shown


def build_image(api: APIClient, name: str, build: Build, labels: Mapping[str, str], *, is_ours: bool) -> None:
    """Build an image. A Dockerfile that `is_ours` needs nothing but the base image, which is there by now."""
    options: dict[str, Any] = {
        "path": str(build.context),
        "tag": name,
        "buildargs": dict(build.args),
        "labels": dict(labels),
        "dockerfile": build.dockerfile or None,
        "target": build.stage or None,
        "network_mode": build.network or ("none" if is_ours else None),
    }
    logins = without_logins(api) if is_ours else contextlib.nullcontext()
    output = ""
    with translate_sdk_errors("build the image"), logins:
        for event in _build_events(api, options):
            text = str(event.get("stream", ""))
            output += text
            if step := _STEP.match(text):
                line = f"Step {step[1]}/{step[2]}: {shorten(step[3], 66, placeholder=' …')}"
                report_step(Step("image", name, "building", detail=f"step {step[1]} of {step[2]}"), line)
            if reason := read_event_error(event):
                _remove_partial_layers(api, output)
                _print_build_output(output)
                raise _build_error(reason, name, build)


def _build_events(api: APIClient, options: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the events of a build. If the engine refuses the Dockerfile at once, that is the only event."""
    try:
        yield from api.build(**options, rm=True, forcerm=True, decode=True)
    except APIError as error:
        yield {"errorDetail": {"message": error.explanation or str(error)}}


def _print_build_output(output: str) -> None:
    """Print the end of what the last step of a failed build wrote."""
    last_step = re.split(r"^(?=Step \d+/\d+ : )", output, flags=re.MULTILINE)[-1]
    for line in _CONTROL_CODES.sub("", last_step).splitlines()[-_FAILED_BUILD_LINES:]:
        print_progress(f"  build | {line}")


def _remove_partial_layers(api: APIClient, output: str) -> None:
    """Remove the layers that a failed build has left, last first; `docker images` would list them as <none>.

    Neither the base image nor the layers of earlier builds are removed, and nothing that is in use.
    """
    for step in reversed(re.split(r"^Step \d+/\d+ : ", output, flags=re.MULTILINE)[1:-1]):
        layers = _CREATED_LAYER.findall(step)
        if not layers or step[:4].upper() == "FROM" or "\n ---> Using cache\n" in step:
            return
        try:
            api.remove_image(layers[-1], noprune=True)
        except (DockerException, OSError):
            return  # the error of the build matters more


def _needs_buildkit(error: str, build: Build) -> bool:
    if _BUILDKIT_ERROR.search(error):
        return True
    dockerfile = (build.context / (build.dockerfile or DOCKERFILE)).read_text("utf-8", "replace")
    return _HERE_DOCUMENT.search(dockerfile) is not None


def _build_error(error: str, name: str, build: Build) -> VotesyncError:
    base = build.args.get("BASE_IMAGE") or "its base"
    if f"non-zero code: {NO_PYTHON_EXIT_CODE}" in error:
        return EnvironmentFault(f"The image {base} has no Python 3.11 or newer.", f"{BASE_IMAGE_HINT}.")
    if re.search(r'exec: "/bin/sh"|/bin/sh: (?:stat|no such)|unable to find user root', error):
        return EnvironmentFault(f"The image {base} has no shell, which the build needs.", f"{BASE_IMAGE_HINT} and a shell.")
    if known := known_error(error, "build the image"):
        return known
    reason = " ".join(error.split()).rstrip(".")
    if _needs_buildkit(error, build):
        return EnvironmentFault(
            f"The Dockerfile of {name} needs BuildKit, which votesync cannot use: {reason}.",
            "Run `docker compose build`, then remove `build` from the compose file and keep `image`.",
        )
    if "non-zero code" in error:
        return EnvironmentFault(f"Docker could not build the image: {reason}.", "See the output of that command above.")
    return error_from_text(error, "build the image")
