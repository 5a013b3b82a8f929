"""Tells a user who has Podman how votesync can use it. Like the docker command, votesync never chooses it by itself."""

import os
import shutil

from votesync_cli.output.advice import quote_word
from votesync_cli.support import system


def advise_on_podman(root_socket: str = "/run/podman/podman.sock") -> str:
    """Return the steps to use this machine's Podman, now that no engine answers. Empty if there is none, or it is not meant."""
    current = os.environ.get("DOCKER_HOST", "").strip()
    runtime_dir = os.environ.get("XDG_RUNTIME_DIR") or f"/run/user/{system.current_user_ids()[0]}"
    sockets = [f"{runtime_dir}/podman/podman.sock", root_socket]
    path = next((each for each in sockets if os.access(each, os.W_OK) and f"unix://{each}" != current), "")
    if (current and not current.startswith("unix://")) or not (path or all(map(shutil.which, ("podman", "systemctl")))):
        return ""
    steps = [] if path else [f"`systemctl {'' if system.is_root() else '--user '}start podman.socket`"]
    address = f"unix://{path or (root_socket if system.is_root() else sockets[0])}"
    if address != current:
        steps.append(f"`export DOCKER_HOST={quote_word(address)}`")
    return f"To use Podman, run {', then '.join(steps)}."
