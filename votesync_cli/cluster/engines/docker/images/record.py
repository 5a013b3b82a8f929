"""The record of the tags that votesync has set for a project, and of the images that its builds have created.

Neither the name of an image nor its labels and layers prove who made it, because other images inherit all of them. Its ID does.
Without the record, votesync only does less: it moves no tag that the user has named, and removes no image.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.project_files import make_directory, write_file
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.progress import print_note

_FORMAT = 1


@dataclass(frozen=True, slots=True)
class RecordedTag:
    """The `id` that votesync has given a tag.

    `content` is the hash of the source, or empty for a Dockerfile of the user. `base` is the build's argument BASE_IMAGE.
    """

    id: str
    content: str
    base: str = ""


@dataclass(slots=True)
class ImageRecord:
    """The content of `.votesync/images.json`.

    `created` has the images that the project's builds have created, the oldest first. `cache` has, by the name of an image,
    the results of the steps of its latest build, which the next build may use again. `bases` has, for a Dockerfile that begins
    with `FROM` and the name that it is built under, the image that this name had before the first build.
    """

    format: int = _FORMAT
    tags: dict[str, RecordedTag] = field(default_factory=dict)
    created: list[str] = field(default_factory=list)
    cache: dict[str, list[str]] = field(default_factory=dict)
    bases: dict[str, str] = field(default_factory=dict)

    def find_tag(self, name: str, image_id: str) -> RecordedTag | None:
        """Return the entry of a tag if the tag still has the ID that votesync gave it."""
        tag = self.tags.get(name)
        return tag if tag is not None and tag.id == image_id else None


def read_image_record(state_dir: Path) -> ImageRecord:
    """Return the record of a project. If there is none that this version can read, return an empty one."""
    path = StatePaths(state_dir).image_record
    try:
        record = msgspec.json.decode(path.read_bytes(), type=ImageRecord)
    except (FileNotFoundError, NotADirectoryError):
        log_suppressed_error()
        return ImageRecord()
    except (OSError, msgspec.DecodeError) as error:
        print_note(f"{path} cannot be read, so votesync does not know which images it has built: {error}")
        return ImageRecord()
    return record if record.format == _FORMAT else ImageRecord()


def write_image_record(state_dir: Path, record: ImageRecord) -> None:
    """Write the record of a project.

    Raises: EnvironmentFault.
    """
    make_directory(state_dir)
    write_file(StatePaths(state_dir).image_record, json.dumps(msgspec.to_builtins(record), indent=2) + "\n")
