"""Translates a service's `security_opt` for the Docker Engine API, as docker compose does."""

import json
import re
from pathlib import Path
from typing import Any

from node_runtime.file_system import read_small_file
from votesync_cli.cluster.project.services import Service
from votesync_cli.errors import UsageError

SELINUX_DISABLED = "label=disable"
NO_NEW_PRIVILEGES = "no-new-privileges"
_SECCOMP_FILE = re.compile(r"seccomp[=:](?!(?:unconfined|builtin)\Z)([^{].*)")
_UNCONFINED_PATHS = {"systempaths=unconfined", "systempaths:unconfined"}


def has_security_option(service: Service, name: str) -> bool:
    """Return whether the service has an option of this name, such as `label`."""
    return any(option.startswith(name) for option in service.security_opt)


def security_config(service: Service, directory: Path, *, selinux: bool, is_snap: bool) -> dict[str, Any]:
    """Return the fields of `HostConfig` for the service's options. Relative paths start from `directory`.

    Raises: UsageError if a seccomp profile cannot be read.
    """
    options: list[str] = []
    config: dict[str, Any] = {"SecurityOpt": options}
    for option in service.security_opt:
        if option in _UNCONFINED_PATHS:  # the engine has fields for it instead
            config |= {"MaskedPaths": [], "ReadonlyPaths": []}
        elif profile := _SECCOMP_FILE.match(option):
            options.append(f"seccomp={_read_seccomp_profile(directory / profile[1])}")
        elif not (is_snap and option.startswith(NO_NEW_PRIVILEGES)):
            options.append(option)
    if selinux and not has_security_option(service, "label"):
        options.append(SELINUX_DISABLED)
    return config


def _read_seccomp_profile(path: Path) -> str:
    try:
        return json.dumps(json.loads(read_small_file(path)), separators=(",", ":"))
    except OSError as error:
        problem = f"cannot be read: {error.strerror}"
    except (ValueError, RecursionError) as error:
        problem = f"is not JSON: {error}"
    raise UsageError(f"The seccomp profile {path} {problem}.", "Fix the file, or `security_opt` in the compose file.")
