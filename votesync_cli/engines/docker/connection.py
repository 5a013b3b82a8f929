"""Connects to the Docker Engine that the docker command would use."""

from __future__ import annotations

import math
import os
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

import docker
from docker.api.client import APIClient
from docker.context import ContextAPI
from docker.errors import DockerException

from node_runtime import platform
from votesync_cli.engines.docker.sdk_errors import LOCAL, fault_from_error
from votesync_cli.errors import EnvironmentFault

_INTRODUCTION = 20.0  # seconds for an engine that is there to describe itself: Podman asks its helpers for their versions
_ANY = "1.41"  # no version is needed to ask whether an engine is there
_THIS_MACHINE = {None, "localhost", "127.0.0.1", "::1"}
_OVER_SSH = "http+docker://ssh"
_PATIENCE = 120  # seconds for an answer, once the engine has given its first; a busy machine starts containers slowly

NAMED_PIPE = "http+docker://localnpipe"  # what the SDK calls the address of a Docker Desktop on Windows
_USUAL = "/var/run/docker.sock" if platform.IS_POSIX else r"\\.\pipe\docker_engine"


def open_api(timeout: float) -> tuple[APIClient, Mapping[str, Any]]:
    """A connection (DOCKER_HOST, or the docker command's context), and what the engine says of itself; `timeout` in seconds.

    Raises: EnvironmentFault that says why there is none.
    """
    where = os.environ.get("DOCKER_HOST", "")
    try:
        _check_context()
        first = docker.from_env(version=_ANY, timeout=math.ceil(timeout), use_ssh_client=True).api
        if first.base_url != _OVER_SSH:  # else this would be a second login
            first.get(f"{first.base_url}/_ping", timeout=first.timeout).close()
            timeout = max(timeout, _INTRODUCTION)
        first.close()
        api = docker.from_env(timeout=math.ceil(timeout), use_ssh_client=True).api
        where = where or str(api.base_url).replace("http+docker://localhost", _USUAL).replace(NAMED_PIPE, _USUAL)
        info = api.info()
    except (DockerException, OSError, ValueError) as error:
        why = fault_from_error(error, "answer", where or _USUAL)
        if os.environ.get("DOCKER_HOST") and "DOCKER_HOST" not in why.message:
            why = EnvironmentFault(why.message, f"{why.hint} DOCKER_HOST points there.")
        raise why from None
    api.timeout = _PATIENCE
    return api, info


def says(info: Mapping[str, Any], feature: str) -> bool:
    """Whether an engine says of itself that it has this: `rootless`, `selinux`."""
    if feature == "rootless" and info.get("Rootless"):  # Podman 4.3 says it only here
        return True
    return any(feature in str(option) for option in info.get("SecurityOptions") or ())


def other_machine() -> str:
    """The address of the engine if it is on another machine, or ""."""
    context = None if os.environ.get("DOCKER_HOST") else ContextAPI.get_context(os.environ.get("DOCKER_CONTEXT") or None)
    address = os.environ.get("DOCKER_HOST") or str(getattr(context, "Host", None) or "")
    parts = urlsplit(address)
    return address if parts.scheme in {"ssh", "tcp", "http", "https"} and parts.hostname not in _THIS_MACHINE else ""


def _check_context() -> None:
    """Check that the context which the docker command would use exists: the SDK would silently use the default engine.

    Raises: EnvironmentFault.
    """
    name = os.environ.get("DOCKER_CONTEXT", "")
    if not os.environ.get("DOCKER_HOST") and ContextAPI.get_context(name) is None:
        way = "Set DOCKER_CONTEXT to one of `docker context ls`, or unset it" if name else "Run `docker context use default`"
        raise EnvironmentFault(f"The Docker context {name or 'in use'} does not exist.", f"{way}, {LOCAL}.")
