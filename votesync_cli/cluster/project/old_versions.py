"""Makes released versions of votesync refuse a compose file whose cluster their nodes cannot run.

Their `up` ignores settings that it does not know, rewrites the file without them, and removes the running nodes before it
finds out that its own do not start. But it checks the value of `writer` first, and quotes it in its error. So that value
carries a remark, which this version removes when it reads the file.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

_REMARK = " (these journals need votesync 0.3.0 or newer)"


def add_version_guard(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of `x-votesync` in a form that older versions refuse."""
    return {**settings, "writer": f"{settings['writer']}{_REMARK}"}


def remove_version_guard(settings: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the settings as they were before `add_version_guard`."""
    writer = settings.get("writer")
    if not isinstance(writer, str):
        return settings
    return {**settings, "writer": writer.removesuffix(_REMARK)}
