"""Which tags and images a project removes. The answers are those of `ImageList` and `ImageDelete` in the Engine API."""

import threading
from types import SimpleNamespace

import pytest
from docker.errors import APIError, NotFound

from tests.support.sketches import sketch_project
from votesync_cli.cluster.engines.docker.images.record import ImageRecord, read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.images.removal import remove_project_tags, remove_replaced_images
from votesync_cli.errors import EnvironmentFault, VotesyncError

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
        self.thread = threading.current_thread()
        self.failures = failures
        self.removed = []

    def images(self, name=None, all=False, filters=None):
        if self.failures:
            self.failures -= 1
            raise make_error(404)
        if filters:
            return [image for image in self.stored.values() if filters["dangling"] != ("RepoTags" in image)]
        return [image for image in self.stored.values() if all or "RepoTags" in image]

    def containers(self, all):
        return [{"Image": tag} for tag in self.used if all]

    def inspect_image(self, name):
        if name not in self.stored:
            raise make_error(404)
        return self.stored[name]

    def remove_image(self, name, noprune):
        assert noprune, "its parents may be in the cache"
        image = self.stored.get(name, {})
        assert "ParentId" not in image or threading.current_thread() is self.thread, "the steps of a build go one by one"
        if image.get("vanishes"):
            del self.stored[name]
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


@pytest.mark.parametrize(
    ("images", "record", "removed", "remembered"),
    [
        pytest.param(
            {"a": {}, "b": {}, "foreign": {}}, {}, "ab", "", id="both were replaced, beside an image of somebody else"
        ),
        pytest.param({"a": {"RepoTags": ["mine"]}}, {}, "", "a", id="the user has tagged a"),
        pytest.param(
            {"a": {"status": 409}, "b": {"status": 500, "vanishes": True}},
            {},
            "",
            "a",
            id="a container uses a, and somebody else removes b",
        ),
        pytest.param({"a": {}, "b": {}}, {"cache": {"image": ["a"]}}, "b", "a", id="the cache of the last build has a"),
        pytest.param(
            {"a": {}, "b": {"ParentId": "a", "RepoTags": ["<none>:<none>"]}},
            {"cache": {"image": ["c"]}},
            "ab",
            "",
            id="both are steps of an outdated build",
        ),
        pytest.param(
            {"a": {}, "b": {"ParentId": "a", "RepoTags": ["mine"]}},
            {"cache": {"image": ["c"]}},
            "",
            "ab",
            id="a is the parent of an image that the user has tagged",
        ),
        pytest.param(
            {"a": {}, "c": {"ParentId": "a"}},
            {"cache": {"image": ["c"]}},
            "",
            "a",
            id="a is the parent of an image in the cache",
        ),
    ],
)
def test_a_built_image_is_removed_only_if_nothing_needs_it(tmp_path, images, record, removed, remembered):
    """The project has built the images a and b. It remembers those that it may have to remove later.

    An image is needed if it has a name, is in the `cache` of a service's last build, or is the parent of such an image.
    """
    project = sketch_project(tmp_path)
    write_image_record(project.state_dir, ImageRecord(created=["a", "b"], **record))
    api = ImageStore(images)
    remove_replaced_images(api, project)
    assert sorted(api.removed) == list(removed)
    assert read_image_record(project.state_dir).created == list(remembered)


def test_the_engine_is_asked_only_if_there_is_an_image_and_its_failure_is_reported(tmp_path):
    project = sketch_project(tmp_path)
    remove_replaced_images(None, project)
    write_image_record(project.state_dir, ImageRecord(created=["a"]))
    with pytest.raises(EnvironmentFault, match="remove a replaced image"):
        remove_replaced_images(ImageStore({"a": {"status": 500}}), project)


def test_the_images_are_listed_again_if_somebody_removes_one_meanwhile(tmp_path):
    api = ImageStore({"a": {"RepoTags": [SHARED, OWN]}}, failures=4)
    remove_project_tags(api, sketch_project(tmp_path))
    assert api.removed == [OWN]


def test_the_fifth_failure_to_list_the_images_is_reported(tmp_path):
    with pytest.raises(VotesyncError, match="list the images"):
        remove_project_tags(ImageStore({}, failures=5), sketch_project(tmp_path))
