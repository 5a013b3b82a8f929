"""Finds the image that a Dockerfile begins with, and moves the name of an image, also if the build extends that name."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from docker.api.client import APIClient
from docker.utils import parse_repository_tag

from node_runtime.file_system import read_small_file
from votesync_cli.cluster.engines.docker.images.identity import find_image
from votesync_cli.cluster.engines.docker.images.record import ImageRecord
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.services import Build

_FROM = re.compile(r"^[ \t]*FROM\s+(?:--\S+\s+)*(\S+)(?:\s+AS\s+(\S+))?", re.IGNORECASE | re.MULTILINE)
_BASE_ARGUMENT = re.compile(r'"?\$(?:BASE_IMAGE|\{BASE_IMAGE(?::?[-?][^}]*)?\})"?')


def read_base_image(build: Build) -> str:
    """Return the argument BASE_IMAGE if a FROM takes it for the whole name of an image, and otherwise "".

    A Dockerfile of the user's may mean anything by it. Raises: EnvironmentFault.
    """
    base = build.args.get("BASE_IMAGE", "")
    stages = _FROM.findall(_read_dockerfile(build)) if base else []
    is_stage = base in {"scratch", *(name.lower() for _, name in stages)}
    return base if not is_stage and any(_BASE_ARGUMENT.fullmatch(image) for image, _ in stages) else ""


def list_base_images(build: Build) -> set[str]:
    """Return the images that a Dockerfile starts from, as far as they are written out or named by BASE_IMAGE."""
    if not build.dockerfile_path.exists():  # `up` writes votesync's own before it builds
        return {build.args.get("BASE_IMAGE", "")} - {""}
    stages = _FROM.findall(_read_dockerfile(build))
    images = {read_base_image(build), *(image for image, _ in stages if "$" not in image)}
    return images - {"", "scratch", *(name for _, name in stages)}


def _read_dockerfile(build: Build) -> str:
    with translate_os_errors(build.dockerfile_path):
        return read_small_file(build.dockerfile_path).decode(errors="replace")


def move_tag(api: APIClient, name: str, image: str) -> None:
    """Give a name to an image. Raises: EnvironmentFault."""
    with translate_sdk_errors(f"tag the image {image}"):
        api.tag(image, *parse_repository_tag(name))


@contextlib.contextmanager
def starting_from_base(api: APIClient, record: ImageRecord, name: str, build: Build) -> Iterator[None]:
    """Return a context for a build. If it extends its own name, it begins from the same image each time.

    Raises: EnvironmentFault.
    """
    may_extend = _may_extend(build, name)
    previous = (find_image(api, name) or {}).get("Id", "") if may_extend else ""
    start = previous
    base = record.bases.get(name)
    if base and record.find_tag(name, previous) and find_image(api, base):
        start = base
        move_tag(api, name, base)
    try:
        yield
    except BaseException:
        if start != previous:
            move_tag(api, name, previous)
        raise
    record.bases.pop(name, None)
    if start:
        record.bases[name] = start


def _may_extend(build: Build, name: str) -> bool:
    """Return whether a Dockerfile or its arguments have the name of an image as a word."""
    text = _read_dockerfile(build)
    words = {word.removesuffix(":latest") for word in (*re.split(r"[\s=\"']+", text), *build.args.values())}
    return name.removesuffix(":latest") in words
