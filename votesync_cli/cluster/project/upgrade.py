"""Converts what an earlier release has stored in a project, so that all other code sees today's form. Does no I/O.

Each function looks at the data and not at a version number, and leaves today's data as it is. Only a command that changes the
project writes a result. What cannot be converted, such as a compose file that the user has edited, is in `old_images`.
"""

import copy
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import yaml

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.compose.yaml_nodes import UNQUOTED, parse_documents
from votesync_cli.cluster.project.old_images import OLD_DEFAULT_BASE_IMAGE, has_one_builder
from votesync_cli.cluster.project.services import Build
from votesync_cli.cluster.project.spec import DEFAULT_BASE_IMAGE

_REMARK = " (these journals need votesync 0.3.0 or newer)"
_RESET = "!reset"
_OLD_TEXT_HEADING = (
    "# votesync has converted this file, because each service now has a `build` and an image tag of its own.\n"
    "# Below is the text that it had before. Nothing reads that, so you may delete it.\n#\n"
)


def upgrade_settings(settings: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return `x-votesync` with today's default base image for the old one, and without the remark in `writer`.

    0.3.0 to 0.19.0 added that remark, so that 0.2.0 would refuse the file.
    """
    if settings.get("base_image") == OLD_DEFAULT_BASE_IMAGE:
        settings = {**settings, "base_image": DEFAULT_BASE_IMAGE}
    writer = settings.get("writer")
    return {**settings, "writer": writer.removesuffix(_REMARK)} if isinstance(writer, str) else settings


def upgrade_build(build: Build) -> Build:
    """Return the build of votesync's own source with today's default base image, if it names the old one."""
    is_own_source = build.context == StatePaths.of(build.context.parent.parent).image
    if is_own_source and build.args.get("BASE_IMAGE") == OLD_DEFAULT_BASE_IMAGE:
        return replace(build, args={**build.args, "BASE_IMAGE": DEFAULT_BASE_IMAGE})
    return build


def upgrade_process_record(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return the local engine's record of a service with the pid of each process. The first releases stored more about it."""
    return {**row, **{part: row[part]["pid"] for part in ("own", "supervisor") if isinstance(row[part], dict)}}


def list_earlier_staged_dirs(recovery_dir: Path, data_root: Path, data_dir: Path, node: str) -> list[Path]:
    """Return the places in which an interrupted recovery of a release up to 0.10.0 may have left the new journal of a node."""
    return [recovery_dir / node, data_root / "recovered" / node, data_dir.with_name(f"{data_dir.name}-recovered")]


# --- override files ---


def is_one_builder_replaced(old_text: str, new_text: str) -> bool:
    """Return whether a compose file in the form of 0.7.0 gives way to one of today. Raises: ComposeFileError."""
    old, new = (_read_entries(_parse_main(text), "x-service") for text in (old_text, new_text))
    return has_one_builder(old) and "build" in new


def upgrade_overrides(old_text: str, new_text: str, overrides: Mapping[Path, str], *, can_reset: bool) -> dict[Path, str]:
    """Return new texts for the override files that would mean something else beside `new_text` than beside `old_text`.

    In the form of 0.7.0, only the first service has a `build`, and the others run its image. Today, each has both of its own.
    A new text ends with the whole old one as a comment. `can_reset` says that Compose understands the tag `!reset`.

    Raises: ComposeFileError.
    """
    documents = {path: parse_documents(path.name, text) for path, text in overrides.items()}
    all_roots = [root for roots in documents.values() for root in roots]
    builds = _choose_builds(_parse_main(old_text), _parse_main(new_text), all_roots, can_reset=can_reset)
    converted = {}
    for path, roots in documents.items():
        if any(root in builds for root in roots):
            new_roots = [_set_builds(root, builds.get(root, {})) for root in roots if isinstance(root, yaml.MappingNode)]
            body = yaml.serialize_all(new_roots, Dumper=_Dumper, allow_unicode=True, width=sys.maxsize)
            comment = "".join(f"# {line}\n" if line else "#\n" for line in overrides[path].splitlines())
            converted[path] = f"{body}\n{_OLD_TEXT_HEADING}{comment}"
    return converted


def _choose_builds(
    old: yaml.Node | None, new: yaml.Node | None, roots: Sequence[yaml.Node], *, can_reset: bool
) -> dict[yaml.Node, dict[str, yaml.Node]]:
    """Return for each document of the override files the services that need another `build` in it, with that value."""
    builders = _list_services_with_build(old)
    builds: dict[yaml.Node, dict[str, yaml.Node]] = {}
    for service in _list_services_with_build(new) if builders else ():
        images = _find_values(roots, service, "image")
        own_builds = _find_values(roots, service, "build")
        needed: dict[yaml.Node, yaml.Node] = {}
        if not images:
            if not own_builds and not _find_values(roots, builders[0], "image"):  # it ran what the first service had built
                needed = _find_values(roots, builders[0], "build")
        elif service in builders:
            if not own_builds and "standalone" in _read_entries(new, "x-votesync"):  # the source was built under this name
                needed = dict.fromkeys(images, _make_scalar("."))
        elif own_builds:
            root, build = next(iter(own_builds.items()))
            needed = {root: changed} if (changed := _prevent_inheritance(build)) is not build else {}
        elif can_reset:  # `docker compose build` has left this image alone
            needed = dict.fromkeys(images, _make_scalar("null", _RESET))
        for root, build in needed.items():
            builds.setdefault(root, {})[service] = build
    return builds


def _prevent_inheritance(build: yaml.Node) -> yaml.Node:
    """Return a `build` that takes neither the context nor BASE_IMAGE from the generated one; itself if it takes none."""
    if build.tag not in ("", UNQUOTED) or build.value in ("", "null", "~"):
        return build
    if isinstance(build, yaml.ScalarNode):
        build = _set_entry(None, "context", build)
    if "context" not in _read_entries(build):
        build = _set_entry(build, "context", _make_scalar("."))
    args = _read_entries(build).get("args")
    if isinstance(args, yaml.SequenceNode):
        if all(str(item.value).partition("=")[0] != "BASE_IMAGE" for item in args.value):
            return _set_entry(build, "args", yaml.SequenceNode(args.tag, [*args.value, _make_scalar("BASE_IMAGE")]))
    elif "BASE_IMAGE" not in _read_entries(args):
        return _set_entry(build, "args", _set_entry(args, "BASE_IMAGE", _make_scalar("null")))
    return build


def _set_builds(root: yaml.Node, builds: Mapping[str, yaml.Node]) -> yaml.Node:
    """Return a copy of a document in which these services have these values of `build`."""
    for name, build in builds.items():
        services = _read_entries(root).get("services")
        service = _set_entry(_read_entries(services).get(name), "build", build)
        root = _set_entry(root, "services", _set_entry(services, name, service))
    return root


def _parse_main(text: str) -> yaml.Node | None:
    return next(iter(parse_documents("", text)), None)


def _list_services_with_build(root: yaml.Node | None) -> list[str]:
    return [name for name, service in _read_entries(root, "services").items() if "build" in _read_entries(service)]


def _find_values(roots: Sequence[yaml.Node], service: str, key: str) -> dict[yaml.Node, yaml.Node]:
    """Return the value of a service's key in each document that has it."""
    return {root: entries[key] for root in roots if key in (entries := _read_entries(root, "services", service))}


def _read_entries(node: yaml.Node | None, *path: str) -> dict[str, yaml.Node]:
    """Return the entries of the mapping at `path`, with those that `<<` merges in. Anything but a mapping has none."""
    if not isinstance(node, yaml.MappingNode):
        return {}
    entries: dict[str, yaml.Node] = {str(key.value): value for key, value in node.value}
    merged = entries.pop("<<", None)
    for source in merged.value if isinstance(merged, yaml.SequenceNode) else [merged]:
        entries = _read_entries(source) | entries
    return _read_entries(entries.get(path[0]), *path[1:]) if path else entries


def _set_entry(mapping: yaml.Node | None, key: str, value: yaml.Node) -> yaml.MappingNode:
    """Return a copy of a mapping with this entry, since other parts of the file may refer to the original."""
    if not isinstance(mapping, yaml.MappingNode):
        mapping = yaml.MappingNode("", [])
    # A scalar that both share would get an anchor.
    entries = {name.value: (copy.copy(name), _copy_scalar(item)) for name, item in mapping.value}
    entries[key] = _make_scalar(key), value
    return yaml.MappingNode(mapping.tag, list(entries.values()))


def _copy_scalar(node: yaml.Node) -> yaml.Node:
    return copy.copy(node) if isinstance(node, yaml.ScalarNode) else node


def _make_scalar(value: str, tag: str = UNQUOTED) -> yaml.ScalarNode:
    return yaml.ScalarNode(tag, value)


class _Dumper(yaml.SafeDumper):
    """Writes the nodes of `parse_documents`. A scalar has quotes if it had them, so that it keeps its type for every reader."""

    def resolve(self, kind: type, value: object, implicit: Any) -> str:
        """Return the tag that a node has if none is written."""
        return UNQUOTED if kind is yaml.ScalarNode and implicit[0] else ""

    def prepare_tag(self, tag: str) -> str:
        """Return how a tag is written. PyYAML asks that for each key, also if it has none."""
        return tag and str(super().prepare_tag(tag))

    def choose_scalar_style(self) -> str:
        """Return the quotes for the current scalar. PyYAML would quote each one that has a tag."""
        event: Any = self.event
        return "" if (event.tag, event.value) == (_RESET, "null") else str(super().choose_scalar_style())
