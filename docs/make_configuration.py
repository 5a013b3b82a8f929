"""Writes docs/reference/configuration.md from the source: `make configuration`.

The options are those of `--help`, and the tuning variables are the fields of `Tunables`. Each range is what the product
answers to an invalid value. The other variables are described here, and tests/test_configuration.py checks them.

With `--commands-page`, it writes the options of each command instead, which `make docs` adds to the site.
"""

import argparse
import inspect
import re
import textwrap
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import typer

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import TUNABLES, LoadConfig, NodeConfig, Tunables, format_variable
from node_runtime.supervisor.bounded_log import LOG_BYTES, read_log_limit
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE, OPTIONS, ClusterSpec, flag_of
from votesync_cli.commands.app import COMMANDS, app, load_command
from votesync_cli.errors import UsageError

PAGE = Path(__file__).parent / "reference" / "configuration.md"
REQUIRED = {"ID": "0", "PEERS": "0=node:6000", "NODES": "0=node:5000"}
Reader = Callable[[Mapping[str, str]], object]

# Each variable has its default and its meaning. A default in backticks is a value that can be given.
COMMAND_VARIABLES = {
    "VOTESYNC": (
        "the current directory",
        "[the cluster](../guides/client.md#where-the-log-is) that `votesync.open()` uses, and `send` outside a project:"
        " a directory, a compose file, an access file, or addresses",
    ),
    BASE_IMAGE_VARIABLE: (
        f"`{DEFAULT_BASE_IMAGE}`",
        "as `--base-image`. `sudo` drops it, so write it into the project's `.env`",
    ),
    "VOTESYNC_DEBUG": ("`0`", "1 writes [a debug log](../guides/troubleshooting.md#reporting-a-bug) to stderr"),
    "VOTESYNC_OUTPUT": (
        "`shared_data/output.txt`",
        "[the file that nodes of your own write](compose.md#a-file-of-your-own). You can also set it in the project's `.env`",
    ),
    "VOTESYNC_PLAIN": ("`0`", "1 has the effect of `--plain`"),
    "VOTESYNC_SWARM_HEARTBEAT": (
        "the swarm's own",
        "how many seconds pass between two reports of a swarm's host to its managers. Raise it so that"
        " [short network outages](../guides/hosts.md#short-network-outages) restart no nodes",
    ),
    "NO_COLOR": ("", "any value turns colors off, and so does `TERM=dumb`"),
    "FORCE_COLOR": ("`0`", "1 keeps colors in a pipe, unless they are turned off"),
    "COLUMNS": (
        "no wrapping",
        "the width at which output to a pipe or a file is wrapped. JSON is never wrapped, and neither is `--plain` in a pipe",
    ),
    "TTY_INTERACTIVE": ("", "0 makes `up` and `down` print only their summary, and removes the status line of `tail`"),
    "COMPOSE_PROJECT_NAME, COMPOSE_PROFILES": ("", "as for Compose"),
    "COMPOSE_FILE, COMPOSE_PATH_SEPARATOR, COMPOSE_ENV_FILES, COMPOSE_DISABLE_ENV_FILE": ("", "as for Compose"),
    "COMPOSE_CONVERT_WINDOWS_PATHS": (
        "",
        r"1 turns `C:\lab` into `/c/lab`, for [a Docker Engine without drive letters](platforms.md#windows)",
    ),
    "DOCKER_HOST, DOCKER_CONTEXT, DOCKER_CONFIG, DOCKER_BUILDKIT": ("", "as for `docker`"),
    "DOCKER_TLS, DOCKER_TLS_VERIFY, DOCKER_CERT_PATH": ("", "as for `docker`"),
}
NODE_VARIABLES = {
    "ID": ("required", "the node's number"),
    "PEERS": ("required", "[the nodes that the cluster began with](limits.md#members), each with its address for other nodes"),
    "FRESH_PEERS": ("", "[all current nodes](limits.md#members), for a start without any data"),
    "ADDRESSES": ("", "the members' current addresses, if they differ from those in the log"),
    "LOCAL_ENGINE_DIR": (
        "",
        "set by the local engine: the directory in which it records the nodes' ports. A node connects only to these ports,"
        " so that it never reaches another project",
    ),
    "CLUSTER": ("`votesync`", "the cluster's name"),
    "CLUSTER_ID": ("", "the cluster's [identity](../internals/project-states.md#identity)"),
    "GENERATION": ("`0`", "how often the cluster was [recovered](../guides/backup.md#lost-journals)"),
    "BIND": ("`0.0.0.0`", "the address on which both ports listen"),
    "PORT": ("5000 + `ID`", "the port for clients and monitoring tools"),
    "CLUSTER_PORT": ("6000 + `ID`", "the port for other nodes"),
    "SHARED_DIR": ("`/shared`", "the directory of `output.txt`"),
    "DATA_DIR": ("`/data`", "the directory of the journal"),
    "FILE": ("`shared`", "as `--shared` or `--copies`"),
    "MARKS_DIR": (
        "the directory `.votesync` in `SHARED_DIR`",
        "the directory of [the marker files](file-formats.md#the-shared-file)",
    ),
    "FAULTS": ("`0`", "as `--faults`"),
    "SEED": ("random", "the seed of the node's random choices"),
    "TLS_CA, TLS_CERT, TLS_KEY": ("no TLS", "the files of the CA's certificate, the node's certificate and its key"),
    "CLIENT_TOKEN_FILE": (
        "no token",
        "the file with the token that clients need to write. The token for readers is in the file `read_token` beside it."
        " Without `read_token`, nobody can read",
    ),
    "OPEN_READS": (
        "`0`",
        "a node without a token serves readers only if `BIND` is a loopback address. With 1, it serves them on any address",
    ),
    "LOG_BYTES": (
        f"`{LOG_BYTES}`",
        "the [maximum size of the vote log](storage.md#sizes-of-logs-and-histories) on the local engine, on a swarm,"
        " and with `--logs text`",
    ),
}
CLIENT_VARIABLES = {
    "ID": ("required", "the client's number. The client first connects to the node with the same number"),
    "NODES": ("required", "the nodes' addresses for clients"),
    "CLUSTER": ("any", "the cluster's name. The client refuses the nodes of a cluster with another name"),
    "SESSION": ("its `ID`", "the client's name in the shared file"),
    "TEXT": ("`{seq}`", "the text of each message; `{seq}` becomes its number"),
    "MESSAGES": ("`50`", "as `--messages`"),
    "IN_FLIGHT": ("`1`", "as `--in-flight`"),
    "RATE": ("`0`", "messages a second; 0 is no limit"),
    "WATCH_RATE": ("", "like `RATE`, but `votesync wait` lifts this limit. It is ignored if `RATE` is set"),
    "TIMEOUT": ("`0`", "seconds until the client gives up; 0 is never"),
    "ANSWER_TIMEOUT": ("`3`", "seconds that the client waits for a node's answer before it tries the next node"),
    "CLIENTS": ("`1`", "how many clients wait for each other before they send, including this one"),
    "SHARED_DIR": ("`/shared`", "the client writes its history into the subdirectory `history` of this directory"),
    "LOGS": ("`json`", "as `--logs`"),
    "NODE_PROTOCOL": ("`json`", "as `--node-protocol`"),
    "TLS_CA, CLIENT_TOKEN_FILE": ("no TLS", "as for a node"),
}

TEMPLATE = """\
# Configuration

<!-- `make configuration` generates this page from the source. -->

## Options of `up`

`up` stores the settings of the cluster in [`compose.yml`](compose.md), so a later `up` needs only those that change.
`generate` takes the same settings, but resets those that you leave out to their defaults. `MS` is a number of milliseconds.

{options}

## Options of every command

`--engine` chooses what runs the services: `docker` for containers, `local` for processes, or `swarm` for containers on
[several hosts](../guides/hosts.md). The default, `auto`, takes the engine on which the project runs or last ran. For a new
project, it takes Docker if a Docker Engine answers, and otherwise the local engine.

After `tail`, `-f` means `--follow`, so write `--file` there.

{global_options}

## Variables of the commands

{commands}

## Variables of a node

A node reads its settings from the environment variables below. To set one that has no option of `up`,
add it to each node's `environment` in `compose.override.yml`, and run `up`. A node of your own gets only
[the variables of its contract](node-contract.md).

### Tuning

In lower case, these variables are also keywords of [`Cluster`](../guides/pytest.md). `ELECTION_MAX_MS` has to be more than
`ELECTION_MIN_MS`, and `HEARTBEAT_MS` at most half of `ELECTION_MIN_MS`.

A large cluster needs longer timeouts. So above 16 members, the defaults of `ELECTION_MIN_MS`, `ELECTION_MAX_MS` and
`TURN_TIMEOUT_MS` are multiplied by (members - 8) / 8. That of `HEARTBEAT_MS` is multiplied by the same factor, but at most
by 3. If you change any of these four variables, none of them is multiplied.

If a round would have more than `WRITER_TURNS` turns per writer, the leader makes
[a separate round for each writer](../internals/decisions.md#8-split-rounds).

{tunables}

### Addresses, files and keys

`up` sets these variables as far as the cluster needs them. The defaults apply to a node that you start yourself, with
`python -m node_runtime node`.

{node}

## Variables of a client

These variables are for the demo clients in the compose file. The clients wait for each other before they send, so that their
messages compete. If some never start, the others begin after six seconds.

{client}
"""
COMMANDS_INTRODUCTION = """\
# Options of each command

[Commands](commands.md) says which command does what. Each one also takes
[the global options](configuration.md#options-of-every-command), such as `--json`. An argument that several commands have,
such as [`NODE...`](#kill), is explained at the first of them."""


def read_node(environment: Mapping[str, str]) -> object:
    """Return all that a node reads from its environment."""
    return NodeConfig.from_env(environment), read_log_limit(environment)


def _format_table(heading: str, rows: Iterable[Iterable[str]]) -> str:
    columns = heading.split(", ")
    lines = [columns, ["---"] * len(columns), *rows]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def _format_range(expected: str) -> str:
    """Shorten what an error says about valid values, and group the digits of large numbers."""
    expected = re.sub(r"^a (whole )?number from |; .*| with each id .*", "", expected)
    return re.sub(r"\d{4,}", lambda digits: f"{int(digits[0]):,}", expected)


def _find_variable_range(read: Reader, variable: str) -> str:
    try:
        read({**REQUIRED, variable: "\t"})
    except ConfigError as error:
        return _format_range(error.takes)
    return ""


def _find_option_range(name: str) -> str:
    try:
        ClusterSpec(cluster="lab", **{name: -1})  # type: ignore[arg-type]
    except UsageError as error:
        return _format_range(error.hint.removeprefix("It must be ").removesuffix("."))
    return ""


def _is_setting(option: Any) -> bool:
    """Return whether this is a setting of the cluster. Other commands use the same names, as in `bench --clients`."""
    return option.name in OPTIONS and option.help in _list_help_texts_of_up()


@cache
def _list_help_texts_of_up() -> list[str]:
    return [option.help for option in load_command("up").params]


def _format_default(option: Any) -> str:
    if option.is_flag:
        return option.opts[0] if option.secondary_opts and option.default is True else "off"
    unit = "s" if option.metavar == "DURATION" else ""
    return f"{option.default}".removesuffix(".0") + unit if isinstance(option.default, str | int | float) else ""


def _describe_option(option: Any) -> list[str]:
    meaning, _, default = option.help.removesuffix(".").partition("; default: ")
    flags = ", ".join(f"`{flag}`" for flag in (*sorted(option.opts, key=len), *option.secondary_opts))
    values = " or ".join(option.type_descriptor.choices or ())
    if option.metavar and option.metavar.startswith("["):
        values = option.metavar.strip("[]").replace("|", " or ")
    elif option.metavar:
        flags += f" {option.metavar}"
    if _is_setting(option) and option.metavar in {"N", "R", "MS", "PORT"}:
        values = _find_option_range(option.name)
    elif (lowest := option.min) is not None:
        values = f"at least {lowest:,}" if option.max is None else f"{lowest:,} to {option.max:,}"
    return [flags, default or _format_default(option), values, meaning]


def _format_options(options: Iterable[Any]) -> str:
    """Return the table of these options, without the columns that are empty."""
    columns = zip(["option", "default", "values", "meaning"], *map(_describe_option, options), strict=True)
    heading, *rows = zip(*(column for column in columns if any(column[1:])), strict=True)
    return _format_table(", ".join(heading), rows)


def _describe_tunables() -> Iterable[list[str]]:
    comments = dict(re.findall(r"(?m)^    (\w+): .*  # (.*)", inspect.getsource(Tunables)))
    for variable, tunable in TUNABLES.items():
        meaning = f"as `{flag_of(variable)}`" if tunable.name in OPTIONS else comments[tunable.name]
        yield [f"`{variable}`", f"`{format_variable(tunable.default)}`", _find_variable_range(read_node, variable), meaning]


def _quote_names(names: str) -> str:
    return re.sub(r"\w+", r"`\g<0>`", names)


def _format_variables(variables: Mapping[str, tuple[str, str]], read: Reader) -> str:
    rows = [
        [_quote_names(names), default, _find_variable_range(read, names), meaning]
        for names, (default, meaning) in variables.items()
    ]
    return _format_table("variable, default, values, meaning", rows)


def render_page() -> str:
    """Return the whole page as it should be."""
    commands = [[_quote_names(names), *description] for names, description in COMMAND_VARIABLES.items()]
    global_options = [option for option in typer.main.get_command(app).params if option.name != "version"]
    return TEMPLATE.format(
        global_options=_format_options(global_options),
        options=_format_options(load_command("up").params),
        commands=_format_table("variable, default, meaning", commands),
        tunables=_format_table("variable, default, values, meaning", _describe_tunables()),
        node=_format_variables(NODE_VARIABLES, read_node),
        client=_format_variables(CLIENT_VARIABLES, LoadConfig.from_env),
    )


def _walk(name: str, command: Any) -> Iterable[tuple[str, Any]]:
    """Yield a command and its subcommands, each with its full name."""
    yield name, command
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from _walk(f"{name} {word}", subcommand)


def _list_own_options(name: str, command: Any) -> list[Any]:
    """Return a command's options, except for those that configuration.md has."""
    options = [param for param in command.params if param.param_type_name == "option" and not param.hidden]
    return [option for option in options if name != "up" and not _is_setting(option)]


def _describe_command(name: str, command: Any, shared: Container[tuple[str, ...]], told: set[str]) -> Iterable[str]:
    """Yield the paragraphs about a command. They do not depend on how Click formats its help.

    `shared` has the rows of the table of shared options, and `told` collects what the page has said about arguments.
    """
    arguments = [param for param in command.params if param.param_type_name == "argument"]
    options = _list_own_options(name, command)
    description, *listings = command.help.split("\b\n")
    yield f"{'###' if ' ' in name else '##'} `{name}`"
    if arguments:
        yield f"`{' '.join(['votesync', name, *(argument.metavar for argument in arguments)])}`"
    yield description.strip()
    for argument in arguments:
        if argument.help and (text := f"`{argument.metavar}`: {argument.help}") not in told:
            told.add(text)
            yield text
    common = [option for option in options if tuple(_describe_option(option)) in shared]
    if others := [option for option in options if option not in common]:
        yield _format_options(others)
    if common:
        yield f"[Shared options](#shared-options): {', '.join(f'`{option.opts[0]}`' for option in common)}."
    if len(options) + len(arguments) < sum(not getattr(param, "hidden", False) for param in command.params):
        yield f"[Configuration](configuration.md#options-of-up) lists its {'other ' if options else ''}options."
    for listing in listings:
        block, *paragraphs = listing.strip().split("\n\n")
        title, _, lines = block.partition("\n")
        if title != "Examples:":
            yield title
        yield f"```text\n{textwrap.dedent(lines).strip()}\n```"
        yield from paragraphs


def render_commands_page() -> str:
    """Return the page of all commands as it should be. An option that three or more commands have is described once."""
    commands = [found for name in sorted(COMMANDS) for found in _walk(name, load_command(name))]
    rows = Counter(tuple(_describe_option(option)) for found in commands for option in _list_own_options(*found))
    shared = [row for row, count in rows.items() if count >= 3]
    told: set[str] = set()
    paragraphs = [text for name, command in commands for text in _describe_command(name, command, shared, told)]
    table = _format_table("option, default, values, meaning", shared)
    return "\n\n".join([COMMANDS_INTRODUCTION, *paragraphs, "## Shared options", table]) + "\n"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commands-page", type=Path, metavar="FILE")
    if commands_page := parser.parse_args().commands_page:
        commands_page.write_text(render_commands_page(), "utf-8", newline="\n")
    else:
        PAGE.write_text(render_page(), "utf-8", newline="\n")
