"""Reads the context that the docker command uses: where its engine is, and the certificates for it.

The SDK looks for contexts beside config.json, and finds none if that file is missing, as it is after `docker context create`.
"""

from __future__ import annotations

import hashlib
import json
import os
from pathlib import Path
from typing import NamedTuple

from docker.errors import TLSParameterError
from docker.tls import TLSConfig

from votesync_cli.cluster.engines.docker.sdk_errors import WITHOUT_DOCKER_HINT
from votesync_cli.errors import EnvironmentFault


class Endpoint(NamedTuple):
    """Where an engine listens; the address of the default engine is "". `tls` is None if its context has no certificates."""

    address: str = ""
    tls: TLSConfig | None = None


def find_endpoint() -> Endpoint:
    """Return DOCKER_HOST, or else the endpoint of DOCKER_CONTEXT or of the current context in config.json.

    Raises: EnvironmentFault if the context does not exist or is damaged.
    """
    if address := os.environ.get("DOCKER_HOST", "").strip():
        return Endpoint(address)
    directory = _find_config_directory()
    name = find_context_name()
    if name == "default":
        return Endpoint()
    hint = "Run `docker context use default`"
    if os.environ.get("DOCKER_CONTEXT"):
        hint = "Set DOCKER_CONTEXT to one of `docker context ls`, or unset it"
    try:
        return _read_context(directory / "contexts", name)
    except FileNotFoundError:
        problem = f"The Docker context {name} does not exist."
    except (OSError, ValueError, KeyError, TypeError, AttributeError, TLSParameterError) as error:
        problem = f"The Docker context {name} in {directory} cannot be read: {str(error).rstrip('.')}."
    raise EnvironmentFault(problem, f"{hint}, {WITHOUT_DOCKER_HINT}.")


def find_context_name() -> str:
    """Return the name of the context that the docker command uses."""
    if os.environ.get("DOCKER_HOST", "").strip():
        return "default"
    return os.environ.get("DOCKER_CONTEXT") or _read_current_context(_find_config_directory() / "config.json")


def _find_config_directory() -> Path:
    return Path(os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))


def _read_current_context(config_file: Path) -> str:
    """Return the name of the current context. Like the docker command, use the default one if the file is unusable."""
    try:
        return str(json.loads(config_file.read_bytes()).get("currentContext") or "default")
    except (OSError, ValueError, AttributeError):
        return "default"


def _read_context(directory: Path, name: str) -> Endpoint:
    context_id = hashlib.sha256(os.fsencode(name)).hexdigest()
    settings = json.loads((directory / "meta" / context_id / "meta.json").read_bytes())["Endpoints"]["docker"]
    address = str(settings.get("Host") or "")
    files = {path.stem: str(path) for path in (directory / "tls" / context_id / "docker").glob("*.pem")}
    if not files:
        return Endpoint(address)
    client_cert = (files["cert"], files["key"]) if "cert" in files else None
    return Endpoint(address, TLSConfig(client_cert, files.get("ca"), verify=not settings.get("SkipTLSVerify")))
