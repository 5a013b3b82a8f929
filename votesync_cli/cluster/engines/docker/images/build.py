"""Builds an image, shows the steps of the build, and cleans up after one that has failed."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from docker.api.client import APIClient
from docker.errors import APIError, DockerException

from votesync_cli.cluster.engines.docker.images.build_output import BASE_IMAGE_HINT as BASE_IMAGE_HINT
from votesync_cli.cluster.engines.docker.images.build_output import (
    BuildStep,
    explain_failed_build,
    read_buildkit_step,
    split_steps,
)
from votesync_cli.cluster.engines.docker.images.buildkit import run_docker_build
from votesync_cli.cluster.engines.docker.images.context_archive import pack_context
from votesync_cli.cluster.engines.docker.images.pull import read_event_error
from votesync_cli.cluster.engines.docker.images.registry_auth import without_logins
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.docker.tool_output import CONTROL_CODES, ToolOutput, print_last_lines
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.progress import ProgressStep, report_step


def build_image(api: APIClient, project: ComposeProject, name: str, build: Build, labels: Mapping[str, str]) -> list[BuildStep]:
    """Build an image with the classic builder, and return the steps of the build.

    Only the Dockerfiles of votesync get `labels`. They need nothing but the base image, which is there by now.

    Raises: EnvironmentFault.
    """
    is_ours = bool(labels)
    archive, dockerfile = pack_context(project, build)
    options: dict[str, Any] = {
        "fileobj": archive,
        "custom_context": True,
        "tag": name,
        "buildargs": dict(build.args),
        "labels": dict(labels),
        "dockerfile": dockerfile,
        "target": build.stage or None,
        "network_mode": build.network or ("none" if is_ours else None),
    }
    logins = without_logins(api) if is_ours else contextlib.nullcontext()
    output = ""
    with archive, translate_sdk_errors("build the image"), logins:
        for event in _build_events(api, options):
            text = CONTROL_CODES.sub("", str(event.get("stream", "")))
            output += text
            for step in split_steps(text):
                _report_build_step(name, step)
            if reason := CONTROL_CODES.sub("", read_event_error(event)):
                steps = split_steps(output)
                failed_step = steps[-1] if steps else None
                _remove_partial_layers(api, steps[:-1])
                print_last_lines("build", failed_step.output if failed_step else output)
                raise explain_failed_build(reason, failed_step, name, build, is_ours=is_ours)
    return split_steps(output)


def build_with_buildkit(project: ComposeProject, name: str, build: Build, labels: Mapping[str, str]) -> ToolOutput:
    """Build an image with BuildKit, and return the output, also if it fails. `labels` are as for `build_image`.

    Raises: EnvironmentFault.
    """
    reported: set[BuildStep] = set()  # BuildKit announces a step again whenever its output continues

    def report_new_step(line: str) -> None:
        step = read_buildkit_step(line)
        if step is not None and step not in reported:
            reported.add(step)
            _report_build_step(name, step)

    return run_docker_build(project, name, build, labels, report_new_step)


def _report_build_step(name: str, step: BuildStep) -> None:
    line = f"Step {step.number}/{step.total}: {step.short_instruction}"
    report_step(ProgressStep("image", name, "building", detail=f"step {step.number} of {step.total}"), line)


def _build_events(api: APIClient, options: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the events of a build. If the engine refuses the Dockerfile at once, that is the only event."""
    try:
        yield from api.build(**options, rm=True, forcerm=True, decode=True)
    except APIError as error:
        yield {"errorDetail": {"message": error.explanation or str(error)}}


def _remove_partial_layers(api: APIClient, steps: Sequence[BuildStep]) -> None:
    """Remove the layers that these steps of a failed build have left, last first; `docker images` would list them as <none>.

    Neither the base image nor the layers of earlier builds are removed, and nothing that is in use.
    """
    for step in reversed(steps):
        if not step.new_layer:
            return
        try:
            api.remove_image(step.new_layer, noprune=True)
        except (DockerException, OSError):
            log_suppressed_error()
            return  # the error of the build matters more
