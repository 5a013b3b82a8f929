"""Runs Docker Compose for a project that the user wrote, as the user would: in their directory and with their environment."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from votesync_cli.advice import format_compose_command
from votesync_cli.cluster.engines.base import ACTIVE_STATES
from votesync_cli.cluster.engines.docker.compose_refusal import describe_refusal
from votesync_cli.cluster.engines.docker.containers import ContainerFinder, get_container_name
from votesync_cli.cluster.engines.docker.labels import DEPENDS_ON, is_oneoff, labelled_service
from votesync_cli.cluster.engines.docker.sdk_errors import known_error
from votesync_cli.cluster.engines.docker.tool_output import ToolOutput, print_last_lines, run_docker_tool
from votesync_cli.cluster.project.compose.assumed_roles import list_dependencies
from votesync_cli.cluster.project.compose_reading import (
    QUERY_TIMEOUT,
    find_current_compose,
    list_file_options,
)
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut, UsageError, VotesyncError
from votesync_cli.programs import find_compose
from votesync_cli.progress import print_warning

# Compose is to print plain lines, and to leave alone the containers of services that it is not asked about.
_VARIABLES = {
    "COMPOSE_PROGRESS": "plain",
    "COMPOSE_ANSI": "never",
    "COMPOSE_REMOVE_ORPHANS": "0",
    "COMPOSE_IGNORE_ORPHANS": "1",
}
_PULLED_ONCE = frozenset({"missing", "if_not_present", "never", "build"})  # values of `pull_policy`
_CONFIG = "config", "--format", "json"
_UP = "up", "--no-deps", "--no-build"
_FIRST_WITH_STABLE_HASH = 2, 29, 7  # the oldest one that was tried; 2.26.1 has none
_REPLACED_CONTAINER = re.compile(r"\bContainer (\S+) +(?:Recreate|Stopping|Removing)\b")
_RECREATED_CONTAINER = re.compile(r"\bContainer (\S+) +Recreate\b")
_REPLACED_NETWORK = re.compile(r"\bNetwork (\S+) +Remov")
_JSON_OBJECT = re.compile(r"^\{$.*^\}", re.MULTILINE | re.DOTALL)  # between the warnings


class Forecast(NamedTuple):
    """The `services` that `compose up` would interrupt, the `networks` that it would replace, and the `recreated` services.

    It only restarts the others, for example for `restart: true` in `depends_on`.
    """

    services: frozenset[str] = frozenset()
    networks: frozenset[str] = frozenset()
    recreated: frozenset[str] = frozenset()


def find_compose_tool(project: ComposeProject, containers: ContainerFinder) -> ComposeTool | None:
    """Return Compose for a hand-written project, if version 2 or newer is installed."""
    command = find_current_compose() if project.node_kind.is_hand_written else ()
    return ComposeTool(command, project, containers) if command else None


def list_hashed_dependencies(version: str, depends_on: Mapping[str, Iterable[str]], names: Sequence[str]) -> list[str]:
    """Return the other services of `depends_on` that have to be named when this version of Compose creates `names`.

    An old one hashes a service's `depends_on` without the services that are not named. So it would later see a change.
    """
    if tuple(map(int, re.findall(r"\d+", version))) >= _FIRST_WITH_STABLE_HASH:
        return []
    return list_dependencies(names, depends_on)


def _parse_services(config: ToolOutput) -> Mapping[str, Mapping[str, Any]]:
    match = _JSON_OBJECT.search(config.text)
    return json.loads(match[0].replace("$$", "$"))["services"] if match else {}


class ComposeTool:
    """Compose for one project. `names` are services. Methods raise EnvironmentFault, and print each warning of Compose once."""

    def __init__(self, command: Sequence[str], project: ComposeProject, containers: ContainerFinder) -> None:
        self._command = *command, *list_file_options(project.files, is_found=project.is_found)
        # With `-p` and without `-f`, `stop` would not read the files, and so run no `pre_stop` hook.
        self._variables = {**_VARIABLES, "COMPOSE_PROJECT_NAME": project.name}
        self._project = project
        self._containers = containers
        self._warnings: set[str] = set()

    @cached_property
    def _config(self) -> ToolOutput:
        output = self._run(*_CONFIG, timeout=QUERY_TIMEOUT)
        if output.has_failed and not output.has_timed_out:
            output = self._read_without_other_env_files()
        return self._print_warnings(output)

    def _read_without_other_env_files(self) -> ToolOutput:
        """`compose up` needs no `env_file` of an unrelated service, but `config` may read it whichever services are named."""
        names = [service.name for service in self._project.services]
        cluster = self._run(*_CONFIG, *names, timeout=QUERY_TIMEOUT)
        whole = self._run(*_CONFIG, "--no-env-resolution", timeout=QUERY_TIMEOUT)  # an old Compose lacks this option
        services = _parse_services(whole)
        files = [file for name in names for file in services.get(name, {}).get("env_file") or ()]
        names_own_file = any((file if isinstance(file, str) else file["path"]) in cluster.text for file in files)
        return cluster if whole.has_failed or (cluster.has_failed and names_own_file) else whole

    @property
    def refusal(self) -> UsageError | None:
        """Why Compose does not accept the project's files; None if it does."""
        if self._project.composed_services is not None or (
            not self._config.has_failed and _JSON_OBJECT.search(self._config.text)
        ):
            return None
        return describe_refusal(self._project.file, self._config)

    @cached_property
    def services(self) -> Mapping[str, Mapping[str, Any]]:
        """All services as Compose reads them, also those outside of the cluster. Empty if it refuses the files."""
        return self._project.composed_services or _parse_services(self._config)

    def build(
        self, names: Sequence[str], dockerfiles: Mapping[str, Path], directory: Path, on_line: Callable[[str], None]
    ) -> ToolOutput:
        """Build the images of these services, and return the output, also if that fails.

        Some are built from other `dockerfiles`. The override file for that goes into `directory`.
        """
        services = {name: {"build": {"dockerfile": str(path).replace("$", "$$")}} for name, path in dockerfiles.items()}
        override = directory / "compose.json"
        override.write_text(json.dumps({"services": services}, ensure_ascii=False), "utf-8")
        # Compose reads either the variables or the options.
        separator = 2 * os.pathsep  # a single one may be part of a path
        files = separator.join(map(str, (*self._project.files, override)))
        variables = {**self._variables, "COMPOSE_FILE": files, "COMPOSE_PATH_SEPARATOR": separator}
        options = () if self._project.is_found else ("-f", str(override))
        output = run_docker_tool([*self._command, *options, "build", *names], None, variables, on_line=on_line)
        return self._print_warnings(output)

    def is_pulled_again(self, name: str) -> bool:
        """Return whether the `pull_policy` of a service asks the registry even for an image that exists."""
        return self.services.get(name, {}).get("pull_policy", "missing") not in _PULLED_ONCE

    def pull(self, names: Sequence[str]) -> None:
        """Pull the images of these services."""
        self._change("pull the images", "pull", "--quiet", *names)

    def forecast(self) -> Forecast | None:
        """Ask Compose what it would replace now. None if it cannot tell, like a version before 2.18."""
        summaries = self._containers.list_ours(self._project, [service.name for service in self._project.services])
        services = {get_container_name(summary): labelled_service(summary) for summary in summaries}
        if not services:
            return Forecast()
        words = "--dry-run", *_UP, "--no-start", "--pull", "never", *sorted(set(services.values()))
        output = self._run(*words, timeout=QUERY_TIMEOUT)
        networks = frozenset(_REPLACED_NETWORK.findall(output.text))
        if output.has_failed and not networks:
            return None
        containers = _REPLACED_CONTAINER.findall(output.text)
        containers += [get_container_name(each) for name in networks for each in self._containers.list_on_network(name)]
        recreated = frozenset(services[name] for name in _RECREATED_CONTAINER.findall(output.text) if name in services)
        return Forecast(frozenset(services[name] for name in containers if name in services), networks, recreated)

    @cached_property
    def first_forecast(self) -> Forecast | None:
        """The same, for callers that ask often."""
        return self.forecast()

    def check_networks(self, forecast: Forecast, leaving: Sequence[str] | None = None) -> None:
        """Refuse to replace a network on which other containers run. Compose would stop the nodes, and only then fail.

        `leaving` are the services that will be stopped first; by default, the whole cluster. Raises: CommandFailed.
        """
        for network in sorted(forecast.networks):
            ours = {summary["Id"] for summary in self._containers.list_ours(self._project, leaving)}
            running = [each for each in self._containers.list_on_network(network) if each.get("State") in {"running", "paused"}]
            if others := sorted(get_container_name(each) for each in running if each["Id"] not in ours):
                raise CommandFailed(
                    f"The network {network} was edited and has to be created again, but it is also used by {', '.join(others)}."
                    " The nodes were left as they are.",
                    f"Run {format_compose_command('up --build -d')}, which restarts all services of the file.",
                )

    def up(self, names: Sequence[str], forced: Sequence[str], planned: Iterable[str], timeout: float | None) -> None:
        """Bring these services up to date, and start them. The `forced` ones are recreated in any case.

        Of their dependencies, only those that are `planned` to be up to date may be named too. A running service outside
        of the cluster is only waited for. Raises: TimedOut.
        """
        action = f"start {', '.join(names)}"
        dependencies = list_hashed_dependencies(find_compose()[1], self.read_depends_on(planned), names)
        others = self._project.other_services if self._project.has_assumed_roles else ()
        awaited = self._list_awaited(names, "service_healthy").intersection(others).difference(names)
        # The images were pulled before the forecast. If the registry did not answer then, the existing ones have to do.
        up: Sequence[str] = (*_UP, "--pull", "never") if any(map(self.is_pulled_again, (*names, *dependencies))) else _UP
        try:
            if set(forced) == set(names) and not dependencies and not awaited:
                self._change(action, *up, "--detach", "--force-recreate", *names, timeout=timeout)
                return
            if forced:
                self._change(action, *up, "--no-start", "--force-recreate", *forced, timeout=timeout)
            if dependencies or awaited:
                self._change(action, *up, "--no-start", *names, *dependencies, timeout=timeout)
                up = (*up, "--no-recreate")
            self._change(action, *up, "--detach", *names, *sorted(awaited), timeout=timeout)
        finally:
            self._containers.record_started(self._project, names)

    def list_needed_services(self, names: Sequence[str]) -> list[str]:
        """Return the services outside of the cluster that these depend on, directly or through others."""
        return list_dependencies(names, self.read_depends_on([*self._project.other_services, *names]))

    def read_depends_on(self, names: Iterable[str]) -> dict[str, Mapping[str, Any]]:
        """Return the `depends_on` of these services, with what `links` and similar keys imply."""
        return {name: self.services.get(name, {}).get("depends_on") or {} for name in names}

    def _list_awaited(self, names: Iterable[str], condition: str) -> set[str]:
        """Return the services that these depend on under a condition."""
        sections = self.read_depends_on(names).values()
        return {name for section in sections for name in section if section[name].get("condition") == condition}

    def list_finished_jobs(self, nodes: Collection[str]) -> set[str]:
        """Return the jobs that these running nodes await, directly or through others, and that are known to have completed.

        A job's container may have been removed. A container that has waited for it still names it in a label.
        """
        started = [*nodes, *list_dependencies(nodes, self.read_depends_on(self.services))]
        jobs = self._list_awaited(started, "service_completed_successfully")
        finished = set()
        for summary in self._containers.list_labelled(self._project) if jobs else ():
            if summary["Status"].startswith("Exited (0)"):
                finished.add(labelled_service(summary))
            elif summary["State"] in ACTIVE_STATES:
                finished.update(item.partition(":")[0] for item in summary["Labels"].get(DEPENDS_ON, "").split(","))
        return jobs & finished

    def create(self, names: Sequence[str]) -> None:
        """Create the containers of services outside of the cluster. If a build or a pull fails, an existing image has to do."""
        words = "up", "--no-deps", "--no-start"
        try:
            self._change(f"create {', '.join(names)}", *words, "--build", *names)
        except VotesyncError as error:
            if len(names) > 1:  # one failure cancels the builds and pulls of the others
                for name in names:
                    self.create([name])
            elif self._run(*words, "--no-build", "--pull", "never", *names, timeout=None).has_failed:
                raise
            else:
                print_warning(f"{error.message} Continuing with the image that exists.")

    def map_exits(self, names: Collection[str]) -> dict[str, tuple[int, str]]:
        """Return the last exit code of each of these services that has a container, and the time of that exit."""
        summaries = self._containers.list_labelled(self._project) if names else []
        own = [summary for summary in summaries if labelled_service(summary) in names and not is_oneoff(summary)]
        states = {labelled_service(summary): self._containers.inspect(summary)["State"] for summary in own}
        return {name: (state["ExitCode"], state["FinishedAt"]) for name, state in states.items()}

    def read_last_lines(self, name: str, count: int) -> list[str]:
        """Return the last lines that a service outside of the cluster has printed."""
        return self._run("logs", "--no-log-prefix", "--tail", str(count), name, timeout=QUERY_TIMEOUT).list_messages()

    def list_running_services(self) -> list[str]:
        """Return the services that run, also those outside of the cluster."""
        return list(self._containers.list_running_services(self._project))

    def stop(self, names: Sequence[str]) -> None:
        """Stop these services, in the order and with the hooks that the file asks for."""
        self._change("stop the services", "stop", *names)

    def _run(self, *words: str, timeout: float | None) -> ToolOutput:
        return run_docker_tool([*self._command, *words], None, self._variables, timeout)

    def _change(self, action: str, *words: str, timeout: float | None = None) -> None:
        output = self._print_warnings(self._run(*words, timeout=timeout))
        if output.has_timed_out:
            print_last_lines("compose", output.text)
            raise TimedOut(f"Timed out waiting for Compose to {action}.", "Allow more time with --timeout.")
        if output.has_failed:
            print_last_lines("compose", "\n".join(output.list_messages()[:-1]))
            hint = f"Fix the cause; {format_compose_command('config')} shows how Compose reads the project."
            unknown = EnvironmentFault(f"Compose could not {action}: {output.last_line}.", hint)
            if "bind source path" in output.last_line:  # `check_mounts` has shown that the engine sees this machine's files
                raise unknown
            raise known_error(output.last_line, action) or unknown

    def _print_warnings(self, output: ToolOutput) -> ToolOutput:
        for warning in output.list_warnings():
            if warning not in self._warnings:
                self._warnings.add(warning)
                print_warning(f"Compose: {warning}")
        return output
