"""Which tags and images a project removes. The answers are those of `ImageList` and `ImageDelete` in the Engine API."""

import contextlib
import threading
from types import SimpleNamespace

import pytest
from docker.errors import APIError, NotFound

from tests.support.sketches import sketch_project
from votesync_cli.cluster.engines.docker.images.record import ImageRecord, RecordedTag, read_image_record, write_image_record
from votesync_cli.cluster.engines.docker.images.removal import remove_project_tags, remove_replaced_images
from votesync_cli.errors import EnvironmentFault, VotesyncError

pytestmark = pytest.mark.smoke

SHARED = "votesync-node:0123456789ab"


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
    ("tags", "used", "status", "is_removed"),
    [
        ([SHARED, f"{SHARED}-lab", f"{SHARED}-other"], [], {}, True),
        ([f"localhost/{SHARED}", f"localhost/{SHARED}-lab"], [], {}, True),
        ([f"{SHARED}-lab"], [], {}, False),
        ([SHARED, f"{SHARED}-lab"], [f"{SHARED}-lab"], {}, False),
        ([SHARED, f"{SHARED}-lab"], [], {"status": 404}, False),
        ([SHARED, f"{SHARED}-lab"], [], {"status": 409}, False),
        (None, None, {}, False),
    ],
)
def test_a_tag_is_removed_only_if_it_is_an_unused_second_name(tmp_path, tags, used, status, is_removed):
    api = ImageStore({"a": {"RepoTags": tags}, f"{SHARED}-lab": status}, used)
    remove_project_tags(api, sketch_project(tmp_path))
    assert api.removed == [f"{SHARED}-lab"] * is_removed


@pytest.mark.parametrize(
    ("images", "record", "removed", "remembered"),
    [
        ({"a": {}, "b": {}, "foreign": {}}, {}, "ab", ""),
        ({"a": {"RepoTags": ["mine"]}}, {}, "", "a"),
        ({"a": {}}, {"tags": {"old": RecordedTag("a", ""), "new": RecordedTag("b", "")}}, "a", "b"),
        ({"a": {"status": 409}, "b": {"status": 500, "vanishes": True}}, {}, "", "a"),
        ({"a": {"status": 404}}, {}, "", "a"),
        ({"a": {}, "b": {}}, {"cache": {"image": ["a"]}}, "b", "a"),
        ({"a": {}, "b": {"ParentId": "a", "RepoTags": ["<none>:<none>"]}}, {"cache": {"image": ["c"]}}, "ab", ""),
        ({"a": {}, "b": {"ParentId": "a", "RepoTags": ["mine"]}}, {"cache": {"image": ["c"], "other": []}}, "", "ab"),
        ({"a": {}, "c": {"ParentId": "a"}}, {"cache": {"image": ["c"]}}, "", "a"),
    ],
)
def test_a_built_image_is_removed_only_if_nothing_needs_it(tmp_path, images, record, removed, remembered):
    project = sketch_project(tmp_path)
    write_image_record(project.state_dir, ImageRecord(created=["a", "b"], **record))
    api = ImageStore(images)
    remove_replaced_images(api, project)
    assert (sorted(api.removed), read_image_record(project.state_dir).created) == (list(removed), list(remembered))


def test_the_engine_is_asked_only_if_there_is_an_image_and_its_failure_is_reported(tmp_path):
    project = sketch_project(tmp_path)
    remove_replaced_images(None, project)
    write_image_record(project.state_dir, ImageRecord(created=["a"]))
    with pytest.raises(EnvironmentFault, match="remove a replaced image"):
        remove_replaced_images(ImageStore({"a": {"status": 500}}), project)


@pytest.mark.parametrize(("failures", "removed"), [(4, [f"{SHARED}-lab"]), (5, [])])
def test_the_images_are_listed_up_to_five_times(tmp_path, failures, removed):
    api = ImageStore({"a": {"RepoTags": [SHARED, f"{SHARED}-lab"]}}, failures=failures)
    with contextlib.nullcontext() if removed else pytest.raises(VotesyncError, match="list the images"):
        remove_project_tags(api, sketch_project(tmp_path))
    assert api.removed == removed
