"""Which tags a project removes. The answers are those of `ImageList` and `ImageDelete` in the Engine API."""

from types import SimpleNamespace

import pytest
from docker.errors import APIError, NotFound

from tests.support.sketches import sketch_project
from votesync_cli.cluster.engines.docker.images.removal import remove_project_tags
from votesync_cli.errors import VotesyncError

pytestmark = pytest.mark.smoke

SHARED = "votesync-node:0123456789ab"
OWN = f"{SHARED}-lab"  # the project's name for the same image


def make_error(status):
    return (NotFound if status == 404 else APIError)("", SimpleNamespace(status_code=status, url="", reason=""), "refused")


class ImageStore:
    """The images of an engine by ID. `status` in one is the error of its removal. Stopped containers have the `used` tags.

    The first `failures` lists fail, as if somebody removed an image meanwhile.
    """

    def __init__(self, images, used=(), failures=0):
        self.stored = {name: {"Id": name} | fields for name, fields in images.items()}
        self.used = used
        self.failures = failures
        self.removed = []

    def images(self, name):
        if self.failures:
            self.failures -= 1
            raise make_error(404)
        return list(self.stored.values())

    def containers(self, all):
        return [{"Image": tag} for tag in self.used if all]

    def remove_image(self, name, noprune):
        assert noprune, "its parents may be in the cache"
        image = self.stored.get(name, {})
        if "status" in image:
            raise make_error(image["status"])
        self.removed.append(name)


@pytest.mark.parametrize(
    ("tags", "used", "removed"),
    [
        pytest.param([SHARED, OWN, f"{SHARED}-other"], [], [OWN], id="another project shares the image"),
        pytest.param([f"localhost/{SHARED}", f"localhost/{OWN}"], [], [OWN], id="Podman adds a registry to the names"),
        pytest.param([OWN], [], [], id="the tag is the last name of the image"),
        pytest.param([SHARED, OWN], [OWN], [], id="a stopped container uses the tag"),
        pytest.param(None, [], [], id="the engine lists an image without tags"),
    ],
)
def test_a_tag_is_removed_only_if_it_is_an_unused_second_name(tmp_path, tags, used, removed):
    """Removing the last name would delete the image. A container that uses the tag may be that of a copy of the project."""
    api = ImageStore({"a": {"RepoTags": tags}}, used)
    remove_project_tags(api, sketch_project(tmp_path))
    assert api.removed == removed


@pytest.mark.parametrize(
    "status",
    [
        pytest.param(404, id="somebody has just removed the tag"),
        pytest.param(409, id="somebody has just begun to use the tag"),
    ],
)
def test_a_tag_that_cannot_be_removed_is_no_error(tmp_path, status):
    api = ImageStore({"a": {"RepoTags": [SHARED, OWN]}, OWN: {"status": status}})
    remove_project_tags(api, sketch_project(tmp_path))
    assert api.removed == []


def test_the_images_are_listed_again_if_somebody_removes_one_meanwhile(tmp_path):
    api = ImageStore({"a": {"RepoTags": [SHARED, OWN]}}, failures=4)
    remove_project_tags(api, sketch_project(tmp_path))
    assert api.removed == [OWN]


def test_the_fifth_failure_to_list_the_images_is_reported(tmp_path):
    with pytest.raises(VotesyncError, match="list the images"):
        remove_project_tags(ImageStore({}, failures=5), sketch_project(tmp_path))
