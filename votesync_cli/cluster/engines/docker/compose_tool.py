"""Runs Docker Compose for a project that the user wrote, so that each of its keys means what it means to Compose."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from functools import cached_property
from pathlib import Path

from votesync_cli.advice import format_compose_command
from votesync_cli.cluster.engines.docker.containers import ContainerFinder, get_container_name
from votesync_cli.cluster.engines.docker.labels import labelled_service
from votesync_cli.cluster.engines.docker.sdk_errors import known_error
from votesync_cli.cluster.engines.docker.tool_output import ToolOutput, print_last_lines, run_docker_tool
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.programs import command_output, find_compose

# Compose is to print plain lines, and to leave alone the containers of services that it is not asked about.
_VARIABLES = {
    "COMPOSE_PROGRESS": "plain",
    "COMPOSE_ANSI": "never",
    "COMPOSE_REMOVE_ORPHANS": "0",
    "COMPOSE_IGNORE_ORPHANS": "1",
}
_REPLACED = re.compile(r"\bContainer (\S+) +(?:Recreate|Stopping|Removing)\b")  # in the output of a dry run
_QUERY_TIMEOUT = 60.0  # seconds


def list_project_options(project: ComposeProject) -> list[str]:
    """Return the options with which Compose reads the same project."""
    files = [word for file in project.files for word in ("-f", str(file))]
    return ["-p", project.name, *files, "--project-directory", str(project.directory)]


def find_compose_tool(project: ComposeProject, containers: ContainerFinder) -> ComposeTool | None:
    """Return Compose for a hand-written project, if version 2 or newer is installed and accepts the project's files.

    Version 1 cannot recreate a container on a current engine.
    """
    if not project.node_kind.is_hand_written:
        return None
    command, version = find_compose()
    if not command or version.startswith(("0.", "1.")):
        return None
    command = (*command, *list_project_options(project))
    # If votesync cannot start the project either, Compose has the better message about its files.
    if project.start_obstacle is None and not command_output([*command, "config", "--services"], _QUERY_TIMEOUT):
        return None
    return ComposeTool(command, project, containers)


class ComposeTool:
    """Compose as the `Delegate` of the Docker engine, for one project. Methods raise EnvironmentFault."""

    def __init__(self, command: Sequence[str], project: ComposeProject, containers: ContainerFinder) -> None:
        self._command = command
        self._project = project
        self._containers = containers
        self._would_recreate: dict[str, bool] | None = None

    def check_files(self) -> None:
        """Make sure that Compose accepts the project's files. Raises: UsageError."""
        output = run_docker_tool([*self._command, "config", "--quiet"], self._project.directory, _VARIABLES, _QUERY_TIMEOUT)
        if output.has_failed:
            raise UsageError(f"Compose refuses {self._project.file.name}: {output.last_line}.", "Correct the file.")

    @property
    def unread_services(self) -> list[str]:
        """The services that may have a `build` which votesync cannot read, for example through `extends`."""
        return [each.name for each in self._project.services if each.build is None and self._project.start_obstacle is not None]

    @cached_property
    def unread_builds(self) -> dict[str, Build]:
        """The context and the Dockerfile of those of them that have both on this machine, as Compose reads them."""
        names = self.unread_services
        text = command_output([*self._command, "config", "--format", "json"], _QUERY_TIMEOUT) if names else ""
        services = json.loads(text)["services"] if text else {}  # if Compose refuses the files, the build says why
        sections = {name: services.get(name, {}).get("build") for name in names}
        builds = {
            name: Build(self._project.directory / section.get("context", "."), dockerfile=section.get("dockerfile", ""))
            for name, section in sections.items()
            if section and not section.get("dockerfile_inline")
        }
        return {name: build for name, build in builds.items() if build.dockerfile_path.is_file()}

    def build(self, names: Sequence[str], dockerfiles: Mapping[str, Path], directory: Path) -> ToolOutput:
        """Build the images of these services, and return the output, also if that fails.

        Some are built from other `dockerfiles`. The override file for that goes into `directory`.
        """
        services = {name: {"build": {"dockerfile": str(path).replace("$", "$$")}} for name, path in dockerfiles.items()}
        override = directory / "compose.json"
        override.write_text(json.dumps({"services": services}, ensure_ascii=False), "utf-8")
        return run_docker_tool([*self._command, "-f", str(override), "build", *names], self._project.directory, _VARIABLES)

    def pull(self, names: Sequence[str]) -> None:
        """Pull the images of these services."""
        self._run("pull the images", "pull", "--quiet", *names)

    def find_outdated(self, names: Collection[str]) -> Collection[str]:
        """Ask Compose which services it would recreate now. One that cannot tell, such as a version before 2.18, finds none."""
        self._would_recreate = self._run_dry()
        return [name for name in names if self._would_recreate.get(name)]

    def is_known_to_keep(self, name: str) -> bool:
        """Return whether Compose has said that it would keep the container of a service. It is asked only once for this."""
        if self._would_recreate is None:
            self._would_recreate = self._run_dry()
        return self._would_recreate.get(name) is False

    def _run_dry(self) -> dict[str, bool]:
        """Return for each existing service whether Compose would recreate it; nothing if the dry run fails."""
        summaries = self._containers.list_ours(self._project, [service.name for service in self._project.services])
        containers = {labelled_service(summary): get_container_name(summary) for summary in summaries}
        if not containers:
            return {}
        words = "--dry-run", "up", "--detach", "--no-deps", "--no-build", "--pull", "never", *containers
        output = run_docker_tool([*self._command, *words], self._project.directory, _VARIABLES, _QUERY_TIMEOUT)
        replaced = set(_REPLACED.findall(output.text))
        return {} if output.has_failed else {name: container in replaced for name, container in containers.items()}

    def create(self, names: Sequence[str]) -> None:
        """Create and start these services, and record their containers as votesync's."""
        try:
            self._run(f"start {', '.join(names)}", "up", "--detach", "--no-deps", "--force-recreate", *names)
        finally:
            self._containers.record_started(self._project, names)

    def stop(self, names: Sequence[str]) -> None:
        """Stop these services."""
        self._run("stop the services", "stop", *names)

    def remove(self, names: Sequence[str]) -> None:
        """Remove the containers of these services, but not their volumes."""
        self._run("remove the services", "rm", "--stop", "--force", *names)

    def _run(self, action: str, *words: str) -> None:
        output = run_docker_tool([*self._command, *words], self._project.directory, _VARIABLES)
        if output.has_failed:
            hint = f"Fix the cause; {format_compose_command('config')} shows how Compose reads the project."
            print_last_lines("compose", output.text)
            raise known_error(output.last_line, action) or EnvironmentFault(
                f"Compose could not {action}: {output.last_line}.", hint
            )
