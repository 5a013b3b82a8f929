"""Reads the output of a build, as BuildKit, Docker's classic builder and Podman write it, and explains why the build failed."""

from __future__ import annotations

import re
from textwrap import shorten
from typing import NamedTuple

from node_runtime.protocol.layout import SHARED_DIR_NAME, STATE_DIR_NAME
from votesync_cli.cluster.engines.docker.images.build_context import NO_PYTHON_EXIT_CODE
from votesync_cli.cluster.engines.docker.images.buildkit import NeedsBuildKit
from votesync_cli.cluster.engines.docker.images.tags import read_base_image
from votesync_cli.cluster.engines.docker.sdk_errors import WITHOUT_DOCKER_HINT, known_error
from votesync_cli.cluster.engines.docker.tool_output import ToolOutput, print_last_lines
from votesync_cli.cluster.project.services import Build
from votesync_cli.errors import BuildFailed, EnvironmentFault, VotesyncError

BASE_IMAGE_HINT = (
    "Name an image on this machine with Python 3.11 or newer, with `up --base-image NAME` or VOTESYNC_BASE_IMAGE"
    " (`docker images` lists them)"
)

_WITHOUT_BUILDKIT_HINT = "Fix the cause, or set DOCKER_BUILDKIT=0 to use the classic builder."

# Where a pattern has two alternatives, the first is Docker's text and the second is Podman's.
_STEP = re.compile(r"^(?:Step |(?:\[\d+/\d+\] )?STEP )(\d+)/(\d+) ?: (\S.*)", re.MULTILINE)
_LAYER = re.compile(r"^(?: --->|-->) ([0-9a-f]{11,64})$", re.MULTILINE)
_CACHED = re.compile(r"^(?: --->|-->) Using cache", re.MULTILINE)
_QUOTED_STEP = re.compile(r"""\A(?:The command '.*' (?=returned a)|(?:error )?building at STEP ".*?": )""", re.DOTALL)
_EXIT_CODE = re.compile(r"(?:returned a non-zero code:|exit code:|while running runtime: exit status) (\d+)\Z")
_MISSING_FILE = re.compile(
    r'^(?>.*?stat )(.+): file does not exist|^(?>.*?copier: stat: "/)(.+)": no such file|^(?>.*?"/)(.+)": not found',
    re.MULTILINE,
)
_NO_SHELL = re.compile(r'exec: "/bin/sh"|/bin/sh: (?:stat|no such)|find user root|`/bin/sh` not found|up user "root"')
_BUILDKIT_STEP = re.compile(r"#\d+ \[[^]\n]*?(?<!\d)(\d+)/(\d+)\] (\S.*)")
_FAILED_BUILDKIT_STEP = re.compile(r"^ > \[[^]\n]*?(?<!\d)(\d+)/(\d+)\] (?!FROM )(.+):$", re.MULTILINE)
_BUILDKIT_PREFIX = re.compile(r'\A.*failed to solve: (?:process ".*" did not complete successfully: )?')
_DUMPED_STEP = re.compile(r" &imagebuilder\.Step\{.*")  # Podman's record of an instruction that it does not know
# How the engine's classic builder, the only one that the SDK can use, fails on the newer syntax of Dockerfiles.
_BUILDKIT_ERROR = re.compile(r"requires BuildKit|unknown flag: |failed to parse platform", re.IGNORECASE)
_PARSE_ERROR = re.compile(r"parse error|failed to parse Dockerfile", re.IGNORECASE)


class BuildStep(NamedTuple):
    """One instruction of a Dockerfile. `output` is all that the engine wrote about it, with the line that announces it."""

    number: int
    total: int
    instruction: str
    output: str

    @property
    def keyword(self) -> str:
        """The first word of the instruction, such as RUN."""
        return self.instruction.split()[0].upper()

    @property
    def short_instruction(self) -> str:
        """The instruction, cut to fit a line."""
        return shorten(self.instruction, 66, placeholder=" …")

    @property
    def layer(self) -> str:
        """The image that is the result of this step, or "" if the step did not finish."""
        layers = _LAYER.findall(self.output)
        return str(layers[-1]) if layers else ""

    @property
    def new_layer(self) -> str:
        """The image that this step has created, or "" if it took one that was there, or did not finish."""
        return "" if self.keyword == "FROM" or _CACHED.search(self.output) else self.layer


def split_steps(output: str) -> list[BuildStep]:
    """Return the steps that begin in the output of a build."""
    matches = list(_STEP.finditer(output))
    ends = [*(match.start() for match in matches), len(output)][1:]
    return [
        BuildStep(int(match[1]), int(match[2]), match[3], output[match.start() : end])
        for match, end in zip(matches, ends, strict=True)
    ]


def read_buildkit_step(line: str) -> BuildStep | None:
    """Return the step that a line of BuildKit's plain progress announces, or None."""
    match = _BUILDKIT_STEP.match(line)
    return BuildStep(int(match[1]), int(match[2]), match[3], line) if match else None


def explain_buildkit_failure(output: ToolOutput, name: str, build: Build) -> VotesyncError:
    """Return the error for a failed build of `docker build` or Compose. If an instruction has failed, print its output."""
    reason = _BUILDKIT_PREFIX.sub("", output.last_line)  # without the instruction that it quotes
    match = _FAILED_BUILDKIT_STEP.search(output.text)
    if match is None:
        hint = f"Fix {build.dockerfile_path}." if _PARSE_ERROR.search(reason) else _WITHOUT_BUILDKIT_HINT
        return EnvironmentFault(f"BuildKit could not build {name}: {reason}.", hint)
    step_output = output.text[match.start() :].partition("\n------")[0]
    print_last_lines("build", step_output)
    step = BuildStep(int(match[1]), int(match[2]), match[3], step_output)
    return explain_failed_build(reason, step, name, build, is_ours=False)


def explain_failed_build(error: str, step: BuildStep | None, name: str, build: Build, *, is_ours: bool) -> VotesyncError:
    """Return the error for the build of the image `name`, which has failed at `step`, or before the first step.

    A Dockerfile that `is_ours` has no mistake, so only then can the engine be named as the cause of an unknown error.
    """
    # Without the instruction that the engine quotes, whose words could be taken for those of the engine.
    reason = " ".join(_DUMPED_STEP.sub("", _QUOTED_STEP.sub("", error)).split()).rstrip(".")
    if step and (unsuitable := _explain_unsuitable_base(reason, step, build)):
        return unsuitable
    if step and (exit_code := _EXIT_CODE.search(reason)):
        return _fail_at(step, f"its command ended with exit code {exit_code[1]}", "See the output of that command above.")
    if known := known_error(reason, "build the image"):
        return known
    if _BUILDKIT_ERROR.search(reason):
        return NeedsBuildKit(build, [name], reason)
    hint = f"Check {build.dockerfile_path}, and `build` in the compose file."
    if is_ours and not build.network:
        hint = f"Check the engine (docker info) and its log, {WITHOUT_DOCKER_HINT}."
    if step is None:
        if _PARSE_ERROR.search(reason):
            return BuildFailed(f"Docker could not build the image: {reason}.", f"Fix {build.dockerfile_path}.")
        return EnvironmentFault(f"Docker could not build the image: {reason}.", hint)
    if missing := _explain_missing_file(reason, step, build):
        reason, hint = missing
    return _fail_at(step, reason, hint)


def _fail_at(step: BuildStep, reason: str, hint: str) -> BuildFailed:
    return BuildFailed(f"The build of the image failed at `{step.short_instruction}`: {reason}.", hint)


def _explain_unsuitable_base(reason: str, step: BuildStep, build: Build) -> EnvironmentFault | None:
    name = read_base_image(build)
    base = f"The image {name}" if name else "The base image"
    exit_code = _EXIT_CODE.search(reason)
    if exit_code and int(exit_code[1]) == NO_PYTHON_EXIT_CODE and "has no Python" in step.instruction:
        return EnvironmentFault(f"{base} has no Python 3.11 or newer.", f"{BASE_IMAGE_HINT}.")
    runtime_error = step.output.partition("\nerror running container: ")[2]  # Podman has it in the output
    if _NO_SHELL.search(reason + runtime_error):
        return EnvironmentFault(f"{base} has no shell, which the build needs.", f"{BASE_IMAGE_HINT} and a shell.")
    return None


def _explain_missing_file(reason: str, step: BuildStep, build: Build) -> tuple[str, str] | None:
    """Return the reason and the hint if a file to copy was not in the context. The engine cannot know why it was not sent."""
    if step.keyword not in {"COPY", "ADD"} or "--from" in step.instruction:
        return None
    match = _MISSING_FILE.search(reason)
    if match is None:
        hint = f"It can copy only files that are inside {build.context}, and that no .dockerignore there excludes."
        return reason.removesuffix(" ()"), hint
    path = next(filter(None, match.groups()))
    if not (build.context / path).exists():
        return f"there is no {path} in {build.context}", "Create it, or change that instruction."
    hint = f"Add the line `!{path}` at the end of {build.context / '.dockerignore'}."
    if {SHARED_DIR_NAME, STATE_DIR_NAME}.intersection(path.split("/")):
        return f"{path} was left out of the context, as the cluster's data or by .dockerignore", hint
    if (build.context / ".dockerignore").is_file():
        return f".dockerignore excludes {path}", hint
    return None
