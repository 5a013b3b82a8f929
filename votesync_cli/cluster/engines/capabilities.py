"""What an engine can do. Each engine declares that in its package, where it can be read without connecting to the engine."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Capabilities:
    """The differences between engines that commands have to allow for."""

    builds_images: bool = False  # it builds the images that the compose file describes
    has_remote_files: bool = False  # its services may keep their files on other machines
    is_loopback_only: bool = False  # no other machine can reach its services, whatever the compose file says
