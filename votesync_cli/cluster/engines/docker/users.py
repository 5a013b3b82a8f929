"""Finds out as which user a container runs, from the compose file and the image."""

from __future__ import annotations

import io
import tarfile

from docker.api.client import APIClient

from votesync_cli.cluster.engines.docker.create import ROOT_USERS
from votesync_cli.cluster.engines.docker.images.content import open_image
from votesync_cli.cluster.engines.docker.images.identity import find_image
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.services import Service


def find_unprivileged_uid(api: APIClient, service: Service) -> int | None:
    """Return the uid with which a service starts. None if it is unknown, or is root with Docker's usual capabilities.

    Raises: EnvironmentFault.
    """
    image = find_image(api, service.image)
    if image is None:
        return None
    name = (service.user or (image.get("Config") or {}).get("User") or "").partition(":")[0]
    if name in ROOT_USERS:
        return 0 if service.cap_drop else None
    if _is_uid(name):
        return int(name)
    accounts = (line.split(":") for line in _read_accounts(api, image["Id"]).splitlines())
    return next((int(fields[2]) for fields in accounts if len(fields) > 2 and fields[0] == name and _is_uid(fields[2])), None)


def _is_uid(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 10 and int(text) < 2**31


def _read_accounts(api: APIClient, image_id: str) -> str:
    """Return an image's /etc/passwd, or "" if it has none."""
    with translate_sdk_errors("read the users of the image", ignore=[404]), open_image(api, image_id) as container:
        chunks, _ = api.get_archive(container, "/etc/passwd")
        with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as archive:
            member = archive.getmembers()[0]
            if member.isfile() and (file := archive.extractfile(member)):
                return file.read().decode("utf-8", "replace")
    return ""
