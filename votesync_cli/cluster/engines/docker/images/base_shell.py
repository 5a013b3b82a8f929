"""Runs commands in a temporary container of a base image, and says why that image does not suit votesync."""

import contextlib
from collections.abc import Sequence
from typing import Any

from docker.errors import APIError

from node_runtime.standalone import SOURCE_DIR
from votesync_cli.cluster.engines.docker.helper_containers import WAIT_FOR_INPUT, create_temporary, start_with_input
from votesync_cli.cluster.engines.docker.images.build_context import FIND_PYTHON, NO_PYTHON_EXIT_CODE
from votesync_cli.cluster.engines.docker.images.build_output import NO_SHELL, explain_missing_shell
from votesync_cli.cluster.engines.docker.images.lookup import find_image
from votesync_cli.cluster.engines.docker.sdk_errors import WITHOUT_DOCKER_HINT, translate_sdk_errors
from votesync_cli.cluster.engines.docker.tool_output import print_last_lines
from votesync_cli.cluster.project.old_images import explain_old_python
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import DEFAULT_BASE_IMAGE
from votesync_cli.errors import BuildFailed


def start_shell(api: Any, image: str, cleanup: contextlib.ExitStack, variables: Sequence[str] = ()) -> str:
    """Start a container without a network, and return its ID. `cleanup` removes it. Raises: EnvironmentFault, APIError."""
    host = {"NetworkMode": "none", "Init": False, "LogConfig": {"Type": "none"}}
    settings = {"Image": image, "Entrypoint": [], "Cmd": WAIT_FOR_INPUT, "User": "0:0", "WorkingDir": SOURCE_DIR}
    try:
        container = create_temporary(api, {**settings, "Env": variables, "HostConfig": host}, "votesync-build", cleanup)
        start_with_input(api, container, cleanup)
    except APIError as error:
        if NO_SHELL.search(str(error.explanation)):
            raise explain_missing_shell(image) from None
        raise
    return container


def run_script(api: Any, project: ComposeProject, image: str, container: str, script: str) -> None:
    """Run commands of the Dockerfile in such a container. Raises: EnvironmentFault, BuildFailed, APIError."""
    command = api.exec_create(container, ["/bin/sh", "-c", script.replace("\\\n", "")])
    output = api.exec_start(command).decode(errors="replace")
    exit_code = api.exec_inspect(command)["ExitCode"]
    if exit_code == NO_PYTHON_EXIT_CODE:
        raise explain_old_python(image, is_from_variable=image == project.python_image)
    if exit_code != 0:
        print_last_lines("build", output)
        hint = f"See the output above. Check the image {image} and the engine (docker info), {WITHOUT_DOCKER_HINT}."
        raise BuildFailed(f"The build of the image failed with exit code {exit_code}.", hint)


def check_python(api: Any, project: ComposeProject, image: str) -> None:
    """Refuse an image that votesync runs its own code in, if it is on this machine and its Python is too old.

    Raises: EnvironmentFault.
    """
    if image != DEFAULT_BASE_IMAGE and find_image(api, image) is not None:
        with translate_sdk_errors(f"check the image {image}"), contextlib.ExitStack() as cleanup:
            run_script(api, project, image, start_shell(api, image, cleanup), FIND_PYTHON)
