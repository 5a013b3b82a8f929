"""Says whether two images are the same to run, which their IDs do not in the containerd image store.

There, the ID of an image from BuildKit is the digest of an index, which also lists an attestation and so differs after every
build. The manifest for the engine's platform stays the same. Engines report it from API 1.48 on, for images and containers.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, cast

from docker.api.client import APIClient

from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors

_INDEX_TYPES = {"application/vnd.oci.image.index.v1+json", "application/vnd.docker.distribution.manifest.list.v2+json"}
_COMPOSE_WITH_MANIFESTS = (5, 4)  # the first version of Compose that compares manifests instead of IDs


def find_image(api: APIClient, name: str) -> Mapping[str, Any] | None:
    """Return the result of `docker image inspect`, or None if there is no such image."""
    image = None
    with translate_sdk_errors(f"inspect the image {name}", ignore=[404]):
        image = api.inspect_image(name)  # type: ignore[no-untyped-call]  # the stubs give it none
    return cast("Mapping[str, Any] | None", image)


def find_images(api: APIClient, names: Iterable[str]) -> dict[str, Mapping[str, Any]]:
    """Return what `find_image` does for those of these names that exist. An image with several of them is inspected once."""
    images: dict[str, Mapping[str, Any]] = {}
    for name in names:
        inspected = (image for image in images.values() if name in (image.get("RepoTags") or ()))
        if image := next(inspected, None) or find_image(api, name):
            images[name] = image
    return images


def identify_image(api: APIClient, image: Mapping[str, Any]) -> str:
    """Return the digest of the manifest that the engine runs for an inspected image, or its ID if the engine names none.

    Raises: EnvironmentFault.
    """
    if (image.get("Descriptor") or {}).get("mediaType") not in _INDEX_TYPES:
        return str(image["Id"])
    return choose_manifest(image if image.get("Manifests") else find_image_with_manifests(api, image["Id"]) or image)


def find_image_with_manifests(api: APIClient, name: str) -> Mapping[str, Any] | None:
    """Return what `find_image` does, in a form that `identify_image` needs no further request for."""
    client: Any = api  # the SDK has no public way to pass this parameter
    image = None
    with translate_sdk_errors(f"inspect the image {name}", ignore=[404]):
        image = client._result(client._get(client._url("/images/{0}/json", name), params={"manifests": 1}), json=True)
    return cast("Mapping[str, Any] | None", image)


def choose_manifest(image: Mapping[str, Any]) -> str:
    """Return the digest of the manifest of the platform that an inspected image describes. Without one, return its ID."""
    manifests = [each for each in image.get("Manifests") or () if each.get("Kind") == "image" and each.get("Available")]
    if len(manifests) == 1:
        return str(manifests[0]["ID"])
    wanted = image.get("Os"), image.get("Architecture")
    candidates = [each for each in manifests if _read_platform(each)[:2] == wanted]
    exact = [each for each in candidates if _read_platform(each)[2] == image.get("Variant")]
    return next((str(each["ID"]) for each in exact or candidates), str(image["Id"]))


def _read_platform(manifest: Mapping[str, Any]) -> tuple[str | None, str | None, str | None]:
    platform = (manifest.get("ImageData") or {}).get("Platform") or {}
    return platform.get("os"), platform.get("architecture"), platform.get("variant")


def identify_container_image(inspected: Mapping[str, Any]) -> str:
    """Return what `identify_image` returns for the image that an inspected container was created from."""
    return str((inspected.get("ImageManifestDescriptor") or {}).get("digest") or inspected.get("Image", ""))


def find_compose_identity(api: APIClient, image: Mapping[str, Any]) -> str:
    """Return what Compose expects in the image label of a container. The image says which version of Compose has built it.

    Raises: EnvironmentFault.
    """
    builder = re.match(r"(\d+)\.(\d+)", ((image.get("Config") or {}).get("Labels") or {}).get(labels.VERSION, ""))
    if builder and (int(builder[1]), int(builder[2])) < _COMPOSE_WITH_MANIFESTS:
        return str(image["Id"])
    return identify_image(api, image)
