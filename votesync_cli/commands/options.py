"""Options and arguments that several commands share."""

import codecs
import re
from collections.abc import Collection, Iterable, Iterator
from datetime import UTC, datetime, timedelta
from inspect import Parameter
from pathlib import Path
from typing import Annotated, Any

import typer

from node_runtime.file_system import file_size
from node_runtime.protocol.config import TUNABLES, format_variable
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.spec import OPTIONS, SETTING_TYPES, flag_of
from votesync_cli.commands import completions
from votesync_cli.errors import UsageError, nearest
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.durations import parse_duration

SECONDS_PER_YEAR = 31_536_000
_NODE_HELP = "A node's id or service name, a role (leader, follower, writer, minority, majority, all), or clients."

# The section of `--help` for each setting of a cluster, in the order of the help. All others follow under "Tuning".
_HELP_SECTIONS = {
    **dict.fromkeys(("nodes", "clients", "messages", "rate", "base_image", "logs"), "Options"),
    **dict.fromkeys(("writer", "copies", "keep"), "The file and the journals"),
    **dict.fromkeys(("publish", "listen", "tls", "insecure", "faults"), "Access and security"),
    **dict.fromkeys(("node", "node_image", "node_protocol"), "Nodes of your own"),
}
# How a file of each kind begins that an option can name as its output.
_OUTPUT_KINDS = {
    "an HTML page": rb"(?i)<!doctype html|<html",
    "an SVG image": rb"<svg",
    "a report in Markdown": rb"# votesync report",
    "a log for ShiViz": rb"\(\?<host>",
    "a JUnit report": rb"(?:<\?xml[^>]*>\s*)?<testsuite",
    "an archive": rb"\x1f\x8b",
}


def output_option(*flags: str, kind: str, help: str) -> Any:
    """Declare an option that names a file to write. It replaces only a file of that kind, so never the shared file."""
    beginning = _OUTPUT_KINDS[kind]

    def check_output(path: Path | None) -> Path | None:
        if path is not None and path.is_dir():
            raise UsageError(f"{flags[-1]} needs the name of a file, but {path} is a directory.", "Name a file in it.")
        if path is not None and file_size(path):
            with translate_os_errors(path), path.open("rb") as file:
                if not re.match(beginning, file.read(256).removeprefix(codecs.BOM_UTF8)):
                    raise UsageError(f"{flags[-1]} would replace {path}, which is not {kind}.", "Name another file.")
        return path

    return typer.Option(*flags, metavar="FILE", help=help, callback=check_output)


def parse_duration_option(text: object) -> float:
    """Parse `500ms`, `30s`, `5m` or a bare number into seconds."""
    length = parse_duration(str(text), bare="s", signed=True)
    if length is None or not 0.001 <= length <= 86_400:
        raise typer.BadParameter(f"{text!r} is not a duration between 1ms and 24h, such as 500ms, 30s, 5m or 1h.")
    return length


def parse_timeout(text: object) -> float:
    """Parse a timeout: a number of seconds, or a duration such as `2m`."""
    with suppress_and_log(ValueError):
        value = parse_duration(str(text))
        if value is None:
            value = float(str(text))
        if 0 <= value <= SECONDS_PER_YEAR:
            return value
    raise typer.BadParameter(f"{text} is not a number of seconds between 0 and {SECONDS_PER_YEAR:,}, or a duration such as 2m.")


def parse_point_in_time(text: str, now: float) -> float:
    """Parse an age such as `10m`, a Unix time, or a date and time (local if it has no zone). Return Unix seconds.

    A time of day alone, such as `16:59`, is the last such time up to `now`.

    Raises: UsageError.
    """
    age = parse_duration(text)
    if age is not None:
        return now - age
    if re.fullmatch(r"\d{9,11}(\.\d+)?", text):
        return float(text)
    try:
        if re.fullmatch(r"\d?\d:\d\d(:\d\d(\.\d+)?)?", text):
            today = datetime.fromtimestamp(now)
            hour, _, rest = text.partition(":")
            moment = datetime.fromisoformat(f"{today:%Y-%m-%d}T{hour:0>2}:{rest}")
            return (moment if moment <= today else moment - timedelta(days=1)).timestamp()
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        hint = f"Use an age (90s, 10m, 2h), a time of day (16:59), or a date and time ({datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ})."
        raise UsageError(f"--since cannot be {text!r}.", hint) from None


def _check_node_command(ctx: typer.Context, param: Any, command: str | None) -> str | None:
    """Reject a number as the value of `--node`: the user meant `--nodes`."""
    if command is not None and command.strip().isdigit():
        raise typer.BadParameter(f"{command!r} is not a command. Did you mean '--nodes {command}'?", ctx, param)
    return command


def check_known(what: str, names: Iterable[str], choices: Collection[str]) -> None:
    """Check that each of `names` is one of `choices`.

    Raises: UsageError for the first unknown name; it suggests the most similar choice.
    """
    for name in names:
        if name not in choices:
            raise UsageError(f"There is no {what} {name!r}.", f"Choose {nearest(name, choices) or ', '.join(choices)}.")


NodesArgument = Annotated[
    list[str], typer.Argument(metavar="NODE...", help=_NODE_HELP, autocompletion=completions.nodes, show_default=False)
]
RunOption = Annotated[
    Path | None,
    typer.Option(
        "--run",
        metavar="RUN",
        help="A recorded run: latest, a name, a directory or an archive.",
        autocompletion=completions.runs,
    ),
]
VotesOption = Annotated[
    Path | None,
    typer.Option("--votes", metavar="FILE", help="Vote logs, or their directory; default: the cluster's.", readable=False),
]
MessagesOption = Annotated[
    int | None,
    typer.Option(
        "--messages",
        metavar="N",
        min=1,
        help="How many messages, lines or turns you expect.",
    ),
]
HistoryOption = Annotated[
    Path | None,
    typer.Option("--history", metavar="DIR", help="The clients' histories; default: history/ beside the file.", readable=False),
]


def timeout_option(help: str) -> Any:
    """Return the option `--timeout`. Its help says what the command waits for."""
    return typer.Option("--timeout", metavar="SECONDS", help=help, parser=parse_timeout)


def starting_option(*names: str, **settings: Any) -> Any:
    """Return an option for the section of `--help` about how a cluster is started. Its help has to name its default."""
    return typer.Option(*names, rich_help_panel="Starting", show_default=False, **settings)


AnswerTimeoutOption = Annotated[float, timeout_option("How long to wait for the nodes to answer.")]
ForceOption = Annotated[
    bool, starting_option("--force", help="Overwrite a compose file that was edited, or not written by votesync.")
]


def _format_usage(name: str) -> str:
    """Return the flags of a node's tunable, followed by the name of its value. Typer lists the values of a choice."""
    flag = flag_of(name)
    if SETTING_TYPES[name] is bool:
        return f"{flag}/--no-{flag.removeprefix('--')}"
    if SETTING_TYPES[name] is str:
        return f"{flag} TEXT"
    if SETTING_TYPES[name] in (int, float):
        return f"{flag} MS" if name.endswith("_ms") else f"{flag} N"
    return flag


class ClusterOptions(dict[str, Any]):
    """The settings of `ClusterSpec` that were given. As a parameter of a command, it expands to one option per setting."""

    def __init__(self, **settings: Any) -> None:
        known = OPTIONS.keys() | {tunable.name for tunable in TUNABLES.values()}
        unknown = sorted(settings.keys() - known)
        if unknown:
            raise TypeError(f"unexpected keyword argument {unknown[0]!r}")
        super().__init__({name: value for name, value in settings.items() if value is not None})

    @staticmethod
    def parameters() -> Iterator[Parameter]:
        """Yield the options as signature parameters, which is how Typer reads them."""
        for name in dict.fromkeys([*_HELP_SECTIONS, *OPTIONS]):
            setting = OPTIONS[name]
            flags = (setting.metadata.get("usage") or _format_usage(name)).split()
            metavar = flags.pop() if len(flags) > 1 else None
            default = flag_of(name) if setting.default is True else format_variable(setting.default)
            ending = f"; default: {default}." if setting.default else "."
            option = typer.Option(
                *flags,
                metavar=metavar,
                help=setting.metadata["help"] + ending,
                case_sensitive=False,
                rich_help_panel=_HELP_SECTIONS.get(name, "Tuning"),
                callback=_check_node_command if metavar == "COMMAND" else None,
            )
            yield Parameter(
                name, Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[SETTING_TYPES[name] | None, option]
            )
