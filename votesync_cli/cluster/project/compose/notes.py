"""Words the notes on a compose file: which roles were assumed, and which of its parts votesync ignores."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path

from votesync_cli.cluster.project.compose.assumed_roles import describe_assumed_roles, describe_repeated_ids
from votesync_cli.cluster.project.compose.differing_mounts import describe_differing_mounts
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.ignored_keys import notes_on_service
from votesync_cli.cluster.project.compose.validation import unknown_variables
from votesync_cli.cluster.project.node_source import read_source
from votesync_cli.cluster.project.services import Service

# Top-level keys that have an effect only on the services that name their entries.
_RESOURCE_KEYS = frozenset({"configs", "models", "networks", "secrets", "volumes"})


def list_ignored_parts(
    source: ComposeDocument, name: str, directory: Path, services: Sequence[Service], others: Collection[str]
) -> list[str]:
    """Return a note for each part of a project's files that has no effect if votesync creates the containers."""
    return [*_notes_on_services(source, services, directory), *_notes_on_file(source, name, others)]


def list_notes(
    services: Sequence[Service], others: Sequence[str], ignored: Sequence[str], file: Path | None
) -> tuple[list[str], list[str]]:
    """Return all notes on a project, and those of them that do not apply if Compose creates the containers.

    `ignored` is the result of `list_ignored_parts`, and `file` the one that the user has declared.
    """
    dependencies = list(_notes_on_dependencies(services, others))
    role_note = describe_assumed_roles(services, file)
    if not role_note:
        return [*dependencies, *ignored], list(ignored)
    doubts = [*describe_differing_mounts(() if file else services), *describe_repeated_ids(services)]
    return [role_note, *doubts, *dependencies, *ignored], [*dependencies, *ignored]


def _notes_on_dependencies(services: Sequence[Service], others: Iterable[str]) -> Iterator[str]:
    """Yield a note for each of the `others` that a node or a client depends on, whoever creates the containers."""
    for name in others:
        if dependent := next((service.name for service in services if name in service.depends_on), None):
            yield f"{dependent} depends on {name}, which you have to start with Compose: votesync does not wait for {name}."


def _notes_on_services(source: ComposeDocument, services: Iterable[Service], directory: Path) -> Iterator[str]:
    """Yield a note for each part of a service that votesync ignores; one for a line that several services share."""
    services_by_note: dict[tuple[str, int, str], list[str]] = {}
    read_own_source = cache(lambda: b"".join(read_source(directory).values()) if source.settings.get("standalone") else b"")
    for service in services:
        notes = list(notes_on_service(source, service))
        unread = [key for key in unknown_variables(service) if not _is_quoted_in(read_own_source(), key)]
        notes += [(("environment", key), f"the variable {key} has no effect.") for key in unread]
        for path, note in notes:
            file, line = source.locate(("services", service.name, *path))
            services_by_note.setdefault((file, line, note), []).append(service.name)
    for (file, line, note), names in services_by_note.items():
        other_count = len(set(names)) - 1
        more = f" and {other_count} more" if other_count else ""
        yield f"{file}:{line}: {names[0]}{more}: {note}"


def _is_quoted_in(code: bytes, variable: str) -> bool:
    """Return whether source code has the name of a variable as a string, and so may read it."""
    return any(f"{quote}{variable}{quote}".encode(errors="replace") in code for quote in "\"'")


def _notes_on_file(source: ComposeDocument, name: str, others: Collection[str]) -> Iterator[str]:
    """Yield a note for each top-level key that votesync ignores, and for each variable that is not set.

    What only the `others` can use gets no note.
    """
    default_network = {"default": {"name": f"{name}_default"}}  # as `docker compose config` writes it
    for key, value in source.data.items():
        if key in {"services", "version", "name"} or key.startswith("x-"):
            continue
        if key == "networks" and value == default_network:
            continue
        changes_default_network = key == "networks" and isinstance(value, dict) and "default" in value
        if others and key in _RESOURCE_KEYS and not changes_default_network:
            continue
        file, line = source.locate((key,))
        yield f"{file}:{line}: votesync ignores `{key}`."
    for variable, (file, line) in source.find_unset_variables(others).items():
        yield f"{file}:{line}: the variable {variable} is not set, so it is empty."
