"""The image that the services run: built from the build context unless it is up to date.

This needs a network only if the base image has to be pulled; votesync's own Dockerfile is built without one.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping
from textwrap import shorten
from typing import Any, cast

from docker.api.client import APIClient
from docker.errors import APIError, DockerException
from docker.utils import parse_repository_tag

from votesync_cli.cluster.engines.docker.build_context import (
    NO_PYTHON_EXIT_CODE,
    STANDALONE_DOCKERFILE,
    context_files,
    find_shared_name,
    image_name,
)
from votesync_cli.cluster.engines.docker.image_content import CONTENT_LABEL, hash_image_content, read_context
from votesync_cli.cluster.engines.docker.registry_auth import without_logins
from votesync_cli.cluster.engines.docker.sdk_errors import (
    WITHOUT_DOCKER_HINT,
    error_from_text,
    is_sdk_failure,
    known_error,
    translate_sdk_errors,
)
from votesync_cli.cluster.project.node_source import DOCKERFILE, hash_files, read_source
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.progress import Step, print_progress, report_step
from votesync_cli.result import plural

_BASE_HINT = "Name an image on this machine with Python 3.11 or newer: --base-image NAME (`docker images` lists them)"
_STEP = re.compile(r"Step (\d+)/(\d+) : (\S.*)")
_CREATED_LAYER = re.compile(r"^ ---> ([0-9a-f]{12})$", re.MULTILINE)
_CONTROL_CODES = re.compile(r"\x1b\[[\d;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
# How the engine's classic builder, the only one that the SDK can use, fails on the newer syntax of Dockerfiles.
_BUILDKIT_ERROR = re.compile(r"requires BuildKit|unknown flag: |failed to parse platform", re.IGNORECASE)
_HERE_DOCUMENT = re.compile(r"""^\s*(?:RUN|COPY|ADD)\b.*\s<<-?["']?[A-Za-z_]""", re.IGNORECASE | re.MULTILINE)
_FAILED_BUILD_LINES = 20  # how much of the output of a failed build is shown


def ensure_images(api: APIClient, project: ComposeProject) -> None:
    """Make sure that the images of all services exist and are up to date.

    Raises: EnvironmentFault if there is no suitable base image, or the engine cannot build.
    """
    builds = {service.image: service.build for service in project.services if service.build is not None}
    for image in dict.fromkeys(service.image for service in project.services):
        build = builds.get(image)
        if build is None:
            _ensure_present(api, image, f"Build it or pull it first: docker pull {image}.")
        else:
            _ensure_built(api, image, build)


def remove_project_tag(api: APIClient, project: ComposeProject) -> None:
    """Remove the project's name for the image if that is only another name for the shared image."""
    shared_name = find_shared_name(project.image) if project.nodes else None
    if shared_name is None or shared_name == project.image:
        return
    image = find_image(api, project.image)
    shared = find_image(api, shared_name)
    if image is not None and shared is not None and image["Id"] == shared["Id"]:
        with translate_sdk_errors(f"remove the tag {project.image}", ignore=[404, 409]):
            api.remove_image(project.image, noprune=True)


def _ensure_built(api: APIClient, image: str, build: Build) -> None:
    """Build an image unless it is up to date. votesync's own source is built once for all projects, and tagged for each."""
    dockerfile = build.dockerfile or DOCKERFILE
    source = read_source(build.context)
    if not (build.context / dockerfile).is_file():
        raise EnvironmentFault(f"The build context {build.context} has no {dockerfile}.", "Fix `build` in the compose file.")
    base = build.args.get("BASE_IMAGE", "")
    if not base or len(build.args) > 1 or build.dockerfile or build.stage:
        # The hash of the context says nothing about these settings, so the engine's cache decides what is up to date.
        _pull_base_and_build(api, image, build, "unknown", is_ours=False)
        return
    is_shared = source == context_files()
    is_ours = is_shared or source[DOCKERFILE] == STANDALONE_DOCKERFILE.encode()
    content = hash_files(source if is_ours else read_context(build.context))
    name = image_name(base) if is_shared else image
    current = next((each for each in dict.fromkeys((image, name)) if _is_current(api, each, base, content)), None)
    if current is None:
        _pull_base_and_build(api, name, build, content, is_ours=is_ours)
    else:
        report_step(Step("image", name, "up to date", "done"))
    if image not in (current, name):
        with translate_sdk_errors(f"tag the image {name}"):
            api.tag(name, *parse_repository_tag(image))


def _pull_base_and_build(api: APIClient, image: str, build: Build, content: str, *, is_ours: bool) -> None:
    base = build.args.get("BASE_IMAGE", "")
    if base:
        _ensure_present(api, base, f"{_BASE_HINT}, run `docker pull {base}` with network access, {WITHOUT_DOCKER_HINT}.")
    report_step(Step("image", image, "building"), f"Building the image {image}" + (f" from {base}" if base else ""))
    _build(api, image, build, content, is_ours=is_ours)
    if find_image(api, image) is None:
        raise EnvironmentFault(
            f"The image {image} was built but cannot be found.", "Check the engine's disk: docker system df."
        )
    report_step(Step("image", image, "built", "done"))


def find_image(api: APIClient, name: str) -> Mapping[str, Any] | None:
    """Return the result of `docker image inspect`, or None if there is no such image."""
    image = None
    with translate_sdk_errors(f"inspect the image {name}", ignore=[404]):
        image = api.inspect_image(name)  # type: ignore[no-untyped-call]  # the stubs give it none
    return cast("Mapping[str, Any] | None", image)


def _is_current(api: APIClient, name: str, base: str, content: str) -> bool:
    """Return whether the image has this content and this base; a base that is not on the machine cannot have changed."""
    image = find_image(api, name)
    if image is None:
        return False
    layers = (image.get("RootFS") or {}).get("Layers") or []
    base_layers = ((find_image(api, base) or {}).get("RootFS") or {}).get("Layers") or []
    return layers[: len(base_layers)] == base_layers and hash_image_content(api, image) == content


def _ensure_present(api: APIClient, name: str, hint: str) -> None:
    if find_image(api, name) is None:
        report_step(Step("image", name, "pulling"), f"Pulling the image {name}")
        _pull(api, name, hint)
        if find_image(api, name) is None:
            raise EnvironmentFault(f"The image {name} was pulled but cannot be found.", hint)
        report_step(Step("image", name, "pulled", "done"))


def _pull(api: APIClient, name: str, hint: str) -> None:
    repository, tag = parse_repository_tag(name)
    complete_layers: set[str] = set()
    try:
        for event in api.pull(repository, tag=tag or "latest", stream=True, decode=True):
            if reason := _error_of(event):
                raise _pull_error(name, reason, hint)
            if event.get("status") == "Pull complete":
                complete_layers.add(str(event.get("id")))
                layers = plural(len(complete_layers), "layer")
                report_step(Step("image", name, "pulling", detail=layers), f"Pulling {name}: {layers}")
    except Exception as error:
        if not is_sdk_failure(error):
            raise
        raise _pull_error(name, str(getattr(error, "explanation", None) or error), hint) from None


def _error_of(event: Mapping[str, Any]) -> str:
    """Return the error that an event of a pull or a build reports, or "". The field `error` is deprecated."""
    return str((event.get("errorDetail") or {}).get("message") or event.get("error") or "")


def _pull_error(name: str, reason: str, hint: str) -> VotesyncError:
    short_reason = re.sub(r'^(?:Get|Head) "\S+": ', "", " ".join(reason.split())).rstrip(".")
    missing = EnvironmentFault(f"The image {name} is not on this machine and cannot be pulled: {short_reason}.", hint)
    return known_error(reason, f"pull {name}") or missing


def _build(api: APIClient, name: str, build: Build, content: str, *, is_ours: bool) -> None:
    """Build an image. A Dockerfile that `is_ours` needs nothing but the base image, which is there by now."""
    options: dict[str, Any] = {
        "path": str(build.context),
        "tag": name,
        "buildargs": dict(build.args),
        "labels": {CONTENT_LABEL: content},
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
            if reason := _error_of(event):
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
        return EnvironmentFault(f"The image {base} has no Python 3.11 or newer.", f"{_BASE_HINT}.")
    if re.search(r'exec: "/bin/sh"|/bin/sh: (?:stat|no such)|unable to find user root', error):
        return EnvironmentFault(f"The image {base} has no shell, which the build needs.", f"{_BASE_HINT} and a shell.")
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
