"""Connects to the Docker Engine that the docker command would use."""

import math
import os
import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from docker.api.client import APIClient
from docker.auth import load_config
from docker.errors import DockerException
from docker.tls import TLSConfig
from docker.utils import parse_host
from docker.utils.config import find_config_file
from requests.utils import get_environ_proxies

from node_runtime import platform
from node_runtime.protocol.config import is_loopback
from votesync_cli.cluster.engines.docker.contexts import Endpoint, find_endpoint, read_tls_variables
from votesync_cli.cluster.engines.docker.images.registry_auth import tolerate_failing_helpers
from votesync_cli.cluster.engines.docker.logged_client import LoggedClient
from votesync_cli.cluster.engines.docker.podman import advise_on_podman
from votesync_cli.cluster.engines.docker.sdk_errors import DockerUnusable, translate_sdk_errors
from votesync_cli.cluster.engines.docker.ssh import connect_over_ssh
from votesync_cli.errors import EnvironmentFault

_INFO_TIMEOUT = 20.0  # seconds for `docker info` after a successful ping: Podman asks its helpers for their versions
_PING_API_VERSION = "1.41"  # any version works for a ping
_LOCAL_HOSTS = {None, "localhost", "127.0.0.1", "::1"}
_DEFAULT_PORT = 2375  # of a tcp:// address, also with TLS
_SSH_LOGIN_TIMEOUT = 60  # seconds; ssh may ask for a passphrase
_REQUEST_TIMEOUT = 120  # seconds for each later request: a busy machine starts containers slowly
# The SDK has a pool for each URL, and closes the oldest even if a thread is about to use it. `down` stops 64 nodes at once.
_CONNECTION_POOLS = 130

NAMED_PIPE = "http+docker://localnpipe"  # what the SDK calls the address of a Docker Desktop on Windows
_DEFAULT_ADDRESS = "/var/run/docker.sock" if platform.IS_POSIX else r"\\.\pipe\docker_engine"


def open_api(timeout: float) -> tuple[APIClient, Mapping[str, Any]]:
    """Connect to DOCKER_HOST or to the docker command's context. Return the client and the engine's `docker info`.

    `timeout` is in seconds.

    Raises: EnvironmentFault that says why the connection failed.
    """
    _check_config_file()
    endpoint = find_endpoint()
    if re.fullmatch(r"tcp://([^:/]+|\[.*\]):?", endpoint.address):
        endpoint = endpoint._replace(address=f"{endpoint.address.removesuffix(':')}:{_DEFAULT_PORT}")
    if not endpoint.address.startswith("ssh://"):
        with translate_sdk_errors("answer"):
            parse_host(endpoint.address, is_win32=not platform.IS_POSIX)
    try:
        with translate_sdk_errors("answer", address=endpoint.address or _DEFAULT_ADDRESS):
            api = _connect(endpoint, timeout)
            info = api.info()
    except EnvironmentFault as error:
        if os.environ.get("DOCKER_HOST"):
            error.hint += " DOCKER_HOST points there."
        if podman := advise_on_podman():
            error.hint = f"{podman} If you mean Docker: {error.hint}"
        raise
    tolerate_failing_helpers(api)
    if api.base_url.startswith("http+docker://"):  # a socket, a pipe or ssh
        api.trust_env = False  # no proxy applies, and each request would search the environment for one
    api.timeout = _REQUEST_TIMEOUT
    return api, info


def _connect(endpoint: Endpoint, timeout: float) -> APIClient:
    """Connect as the docker command does."""
    address = endpoint.address
    if address.startswith("ssh://"):
        return connect_over_ssh(address, version=_PING_API_VERSION, timeout=_SSH_LOGIN_TIMEOUT)
    if str(parse_host(address, is_win32=not platform.IS_POSIX)).startswith(("http://", "https://")):
        tls = endpoint.tls if endpoint.is_named else read_tls_variables()
        return _open_client(_TcpClient, address, tls, timeout)
    return _open_client(LoggedClient, address, None, timeout)  # a socket or a pipe has no TLS


def _open_client(client: type[LoggedClient], address: str, tls: TLSConfig | None, timeout: float) -> APIClient:
    with client(address or None, version=_PING_API_VERSION, timeout=math.ceil(timeout), tls=tls or False) as probe:
        probe.get(f"{probe.base_url}/_ping", timeout=probe.timeout).close()
    seconds = math.ceil(max(timeout, _INFO_TIMEOUT))
    return client(address or None, timeout=seconds, tls=tls or False, num_pools=_CONNECTION_POOLS)


class _TcpClient(LoggedClient):
    """Like the docker command, it uses no proxy for this machine, and ignores ALL_PROXY and REQUESTS_CA_BUNDLE."""

    def merge_environment_settings(self, url: Any, proxies: Any, stream: Any, verify: Any, cert: Any) -> Any:
        """Return the settings of a request."""
        found = {} if is_loopback(urlsplit(url).hostname or "") else get_environ_proxies(url)
        proxies = {scheme: found[scheme] for scheme in ("http", "https") if scheme in found}
        return {"proxies": proxies, "stream": bool(stream), "verify": self.verify, "cert": self.cert}


def has_feature(info: Mapping[str, Any], feature: str) -> bool:
    """Return whether an engine's `docker info` reports this feature: `rootless`, `selinux`, `userns`."""
    if feature == "rootless" and info.get("Rootless"):  # Podman 4.3 reports it only here
        return True
    return any(feature in str(option) for option in info.get("SecurityOptions") or ())


def remote_engine_address() -> str:
    """Return the address of the engine if it is on another machine, or ""."""
    address = find_endpoint().address
    parts = urlsplit(address)
    if parts.scheme in {"ssh", "tcp", "http", "https"} and parts.hostname not in _LOCAL_HOSTS:
        return address
    return ""


def _check_config_file() -> None:
    """Check that the SDK can read the docker command's config.json; its own error would not name the file.

    Raises: EnvironmentFault.
    """
    try:
        load_config()
    except (DockerException, ValueError, AttributeError, TypeError) as error:
        raise DockerUnusable(
            f"Docker's configuration {find_config_file()!s} is invalid: {str(error).rstrip('.')}.",
            "Fix or remove that file",
        ) from None
