"""Reads the context and the variables that the docker command uses: where its engine is, and the certificates for it.

The SDK looks for contexts beside config.json, and finds none if that file is missing, as it is after `docker context create`.
"""

import hashlib
import json
import os
from pathlib import Path
from typing import NamedTuple

from docker.errors import TLSParameterError
from docker.tls import TLSConfig

from votesync_cli.cluster.engines.docker.sdk_errors import DockerUnusable
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_DEFAULT_TLS_ADDRESS = "tcp://localhost:2376"  # where the docker command looks if a variable asks for TLS


class Endpoint(NamedTuple):
    """Where an engine listens; the address of the default engine is "". `tls` is None if its context does not ask for TLS."""

    address: str = ""
    tls: TLSConfig | None = None
    is_named: bool = False  # it is that of a context, to which the variables for TLS do not apply


def find_endpoint() -> Endpoint:
    """Return DOCKER_HOST, or else the endpoint of DOCKER_CONTEXT or of the current context in config.json.

    Raises: EnvironmentFault if the context does not exist or is damaged.
    """
    if address := os.environ.get("DOCKER_HOST", "").strip():
        return Endpoint(address)
    directory = _find_config_directory()
    name = find_context_name()
    if name == "default":
        return Endpoint(_DEFAULT_TLS_ADDRESS if _is_tls_requested() else "")
    hint = "Run `docker context use default`"
    if os.environ.get("DOCKER_CONTEXT"):
        hint = "Set DOCKER_CONTEXT to one of `docker context ls`, or unset it"
    try:
        return _read_context(directory / "contexts", name)
    except FileNotFoundError:
        log_suppressed_error()
        problem = f"The Docker context {name} does not exist."
    except (OSError, ValueError, KeyError, TypeError, AttributeError, TLSParameterError) as error:
        problem = f"The Docker context {name} in {directory} cannot be read: {str(error).rstrip('.')}."
    raise DockerUnusable(problem, hint)


def find_context_name() -> str:
    """Return the name of the context that the docker command uses."""
    if os.environ.get("DOCKER_HOST", "").strip():
        return "default"
    return os.environ.get("DOCKER_CONTEXT") or _read_current_context(_find_config_directory() / "config.json")


def read_tls_variables() -> TLSConfig | None:
    """Return what the variables for TLS mean to the docker command, as in `cli/flags/options.go` of its source.

    Raises: TLSParameterError if the certificate of the authority is missing.
    """
    if not _is_tls_requested():
        return None
    verify = bool(os.environ.get("DOCKER_TLS_VERIFY"))
    directory = Path(os.environ.get("DOCKER_CERT_PATH") or _find_config_directory())
    authority = directory / "ca.pem"
    if verify and not os.path.isfile(authority):
        raise TLSParameterError(f"DOCKER_TLS_VERIFY is set, but there is no {authority}")
    client_cert = (str(directory / "cert.pem"), str(directory / "key.pem"))
    return TLSConfig(client_cert if all(map(os.path.isfile, client_cert)) else None, str(authority), verify=verify)


def _is_tls_requested() -> bool:
    return bool(os.environ.get("DOCKER_TLS_VERIFY") or os.environ.get("DOCKER_TLS"))


def _find_config_directory() -> Path:
    return Path(os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))


def _read_current_context(config_file: Path) -> str:
    """Return the name of the current context. Like the docker command, use the default one if the file is unusable."""
    with suppress_and_log(OSError, ValueError, AttributeError):
        return str(json.loads(config_file.read_bytes()).get("currentContext") or "default")
    return "default"


def _read_context(directory: Path, name: str) -> Endpoint:
    context_id = hashlib.sha256(os.fsencode(name)).hexdigest()
    settings = json.loads((directory / "meta" / context_id / "meta.json").read_bytes())["Endpoints"]["docker"]
    address = str(settings.get("Host") or "")
    files = {path.stem: str(path) for path in (directory / "tls" / context_id / "docker").glob("*.pem")}
    verify = not settings.get("SkipTLSVerify")
    if not files and verify:
        return Endpoint(address, is_named=True)
    client_cert = (files["cert"], files["key"]) if "cert" in files else None
    return Endpoint(address, TLSConfig(client_cert, files.get("ca"), verify=verify), is_named=True)
