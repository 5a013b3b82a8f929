"""`ClusterSpec`: the few numbers and names from which a compose file is rendered.

Node ids start at 0 and service names at 1: `cluster_sync_1` has `ID=0`.
"""

import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from itertools import dropwhile, permutations, takewhile
from typing import Any, Literal, get_args, get_origin, get_type_hints

lazy import msgspec

from node_runtime.errors import ConfigError
from node_runtime.protocol.config import Address, NodeConfig, TlsFiles, Tunables, format_links, format_peers, format_variable
from node_runtime.protocol.layout import MARKER_DIR
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.errors import UsageError, check_range
from votesync_cli.output.advice import format_command, quote_word

CLIENT_PORT = 5000
PEER_PORT = 6000
LOOPBACK = "127.0.0.1"
TLS_DIR = "/tls"  # where services see their certificates
LINKS_SERVICE = "links"  # the name of the service
MAX_CUSTOM_NODES = 16  # lower than MAX_NODES, because the proxy has a link for each pair of nodes
MAX_CLUSTER_NAME = 63  # characters
BASE_IMAGE_VARIABLE = "VOTESYNC_BASE_IMAGE"
DEFAULT_BASE_IMAGE = "python:3.15-slim"
WATCH_RATE = 1.0  # messages per second and client: slow enough to watch
# A standalone project is watched in Compose's logs. The window lets the messages that clients send together share a round.
STANDALONE_DEFAULTS = {"logs": "text", "round_window_ms": 200.0}

_PROJECT = re.compile(r"[a-z0-9][a-z0-9_-]*\Z")
_NODE_SERVICE = re.compile(r"cluster_sync_([0-9]{1,9})\Z")
_NODE_NUMBER = re.compile(r"[0-9]{1,9}\Z")
_ADDRESS = re.compile(r"\d{1,3}(\.\d{1,3}){3}\Z")
_VARIABLE = re.compile(r"\b[A-Z]+(?:_[A-Z]+)+")  # the name of a node's variable, such as ELECTION_MIN_MS
_ASSIGNMENT = re.compile(r"[A-Za-z_][A-Za-z0-9_]*=")
_IMAGE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/:@-]*\Z")


def node_service_name(node: int) -> str:
    """Return the service name of a node id: 0 is `cluster_sync_1`."""
    return f"cluster_sync_{node + 1}"


def parse_node_service_name(name: str) -> int | None:
    """Return the node id of a service name: `cluster_sync_1` is 0. Return None for any other name."""
    match = _NODE_SERVICE.match(name)
    return int(match[1]) - 1 if match else None


def parse_node_id(text: str) -> int | None:
    """Return the node id that a user gave as a number or as a service name, or None if `text` is neither."""
    if _NODE_NUMBER.match(text):
        return int(text)
    return parse_node_service_name(text)


def client_service_name(client: int) -> str:
    """Return the service name of a client id: 0 is `client_1`."""
    return f"client_{client + 1}"


def _list_peers(count: int) -> dict[int, Address]:
    return {node: Address(node_service_name(node), PEER_PORT + node) for node in range(count)}


def _option(default: object, usage: str, help: str, *, client_variable: str = "") -> Any:
    """Declare an option of `up` and `generate`. One that is simply a variable of the nodes belongs in `Tunables` instead.

    `usage` has its flags and the name of its value. The clients get the value in `client_variable`, if one is named.
    """
    return field(default=default, metadata={"usage": usage, "help": help, "client_variable": client_variable})


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSpec(Tunables):
    """The settings of a cluster. These fields define the options, the keywords of `Cluster`, and `x-votesync`.

    Raises: UsageError that names the option with an invalid value.
    """

    cluster: str
    nodes: int = _option(5, "--nodes -N N", "Number of nodes, 1 to 64")
    clients: int | None = _option(None, "--clients N", "Number of demo clients; default: one per node")
    messages: int = _option(50, "--messages N", "Messages per demo client", client_variable="MESSAGES")
    rate: float | None = _option(
        None,
        "--rate R",
        "Messages per second of each demo client, or 0 for no limit. The default limit lasts only until you run "
        "`votesync wait`. If you give --messages or --in-flight without --rate, there is no limit; default: 1",
    )
    in_flight: int = _option(1, "--in-flight N", "Unacknowledged messages per demo client", client_variable="IN_FLIGHT")
    base_image: str = _option(
        DEFAULT_BASE_IMAGE, "--base-image IMAGE", "Any image with Python 3.15 or newer (or VOTESYNC_BASE_IMAGE)"
    )
    publish: int | None = _option(
        None, "--publish PORT", "Publish node I on port PORT+I of this machine; default: not published"
    )
    listen: str | None = _option(
        None, "--listen ADDRESS", "Publish nodes on this address, such as 0.0.0.0, so that other machines can connect over TLS"
    )
    tls: bool = _option(
        False, "--tls/--no-tls", "Use TLS and a token also on this machine; default: on for a new log with --clients 0"
    )
    insecure: bool = _option(
        False, "--insecure/--no-insecure", "Use no TLS and no token, so that anybody who reaches a port can write"
    )
    faults: bool | None = _option(
        None,
        "--faults/--no-faults",
        "Let `votesync fault` disturb links, clocks and disks; default: on, unless --listen has --insecure",
    )
    copies: bool = _option(
        False, "--copies/--shared", "Give each node a copy of the file, or let all share one; default: --shared"
    )
    node: str | None = _option(
        None, "--node COMMAND", 'Command that starts a node of your own: "python my_node.py"; default: the built-in node'
    )
    node_image: str | None = _option(None, "--node-image IMAGE", "An image that runs a node of your own (Docker)")
    node_protocol: Literal["json", "text"] = _option(
        "json",
        "--node-protocol",
        "What a node of your own speaks to clients: JSON Lines, or the original assignment's text",
        client_variable="NODE_PROTOCOL",
    )
    node_dir: str = "."
    private_dirs: bool = False  # whether each node of your own runs in a copy of `node_dir`, which the caller has made
    absent_nodes: tuple[int, ...] = ()  # nodes of your own that exit at once instead of running their program
    probe: bool = True  # whether the links send requests to nodes of your own, to see if they are healthy
    standalone: bool = False  # whether the project has its own Dockerfile and source, and names no user
    pinned: bool = False  # whether the file stays as it is, and other settings are written to compose.yml beside it
    first: int | None = None  # how many nodes the cluster started with, if that differs from `nodes`
    generation: int = 0  # how often `votesync recover` has rebuilt the cluster
    image: str = "votesync-node:latest"
    uid: int = 1000
    gid: int = 1000

    def __post_init__(self) -> None:
        self._normalize_choices()
        check_range("--nodes", self.nodes, 1, MAX_NODES)
        check_range("--clients", self.client_count, 0, MAX_NODES)
        check_range("--messages", self.messages, 0, 2**52)
        check_range("--rate", self.effective_rate, 0, 1e9)
        check_range("--in-flight", self.in_flight, 1, 65_536)
        if self.publish is not None:
            check_range("--publish", self.publish, 1, 65_535 - MAX_NODES)
        self._check_access()
        if self.has_links:
            check_range("--nodes with --node", self.nodes, 1, MAX_CUSTOM_NODES)
            if self.copies:
                raise UsageError("Nodes of your own cannot have copies of the file.", "Omit --copies: they share one file.")
        if self.standalone and self.node_image is not None:
            raise UsageError("A standalone project builds its own image, so it cannot have --node-image.", "Use --node.")
        if self.keep == "recent" and not self.copies:
            raise UsageError(
                "--keep recent requires that each node has its own copy of the file.", "Add --copies, or use --keep all."
            )
        if self.node is not None and not self.node_command:
            raise UsageError("--node has no command.", 'Name the command that starts a node: --node "python my_node.py".')
        for option, image in (("--base-image", self.base_image), ("--node-image", self.node_image or self.base_image)):
            if not _IMAGE.match(image):
                raise UsageError(f"{option} {image!r} is not a valid image name.", "Use a name such as python:3.15-slim.")
        try:
            NodeConfig.from_env(self.node_environment(0))
        except ConfigError as error:
            # The node's error names variables, which users know as options.
            expected = _VARIABLE.sub(lambda name: f"{flag_of(name[0])} ({getattr(self, name[0].lower()):g})", error.takes)
            raise UsageError(
                f"{flag_of(error.variable)} cannot be {_format_value(error.got)}.", f"It must be {expected}."
            ) from None

    def _normalize_choices(self) -> None:
        """Store each choice in lower case, since the options and the nodes also accept capitals. Raises: UsageError."""
        for name, choices in _CHOICES.items():
            value = getattr(self, name)
            if not isinstance(value, str) or value.lower() not in choices:
                raise UsageError(f"{flag_of(name)} cannot be {value!r}.", f"It must be {' or '.join(choices)}.")
            object.__setattr__(self, name, value.lower())

    def _check_access(self) -> None:
        if self.listen is not None and not _ADDRESS.match(self.listen):
            raise UsageError(
                f"--listen {self.listen!r} is not an IPv4 address.", "Use 0.0.0.0 for all addresses of this machine."
            )
        if self.tls and self.insecure:
            raise UsageError("--tls and --insecure contradict each other.", "Leave one of them out.")
        if self.is_secured and self.has_links:
            raise UsageError(
                "Nodes of your own do not support TLS.",
                "Use --no-tls. To let other machines connect anyway, add --insecure.",
            )

    @property
    def is_secured(self) -> bool:
        """Whether nodes speak TLS, and clients must present a token."""
        return self.tls or not (self.insecure or self._is_local)

    @property
    def allows_faults(self) -> bool:
        """Whether faults can be injected. By default they can, unless other machines can connect without TLS."""
        if self.faults is not None:
            return self.faults
        return self.is_secured or self._is_local

    @property
    def _is_local(self) -> bool:
        return (self.listen or LOOPBACK).startswith("127.")

    @property
    def published(self) -> tuple[str, int] | None:
        """The address and the port on which node 0 is published; None if none is."""
        if self.publish is None and self.listen is None:
            return None
        return self.listen or LOOPBACK, self.publish or CLIENT_PORT

    @property
    def client_count(self) -> int:
        """How many clients there are."""
        return self.nodes if self.clients is None else self.clients

    @property
    def effective_rate(self) -> float:
        """Messages per second and client; 0: no limit."""
        return WATCH_RATE if self.rate is None else self.rate

    def node_environment(self, node: int) -> dict[str, str]:
        """Return the environment of a node, as `NodeConfig.from_env` reads it."""
        tls_files = None
        token_file = None
        if self.is_secured:
            tls_files = TlsFiles(f"{TLS_DIR}/ca.pem", f"{TLS_DIR}/cert.pem", f"{TLS_DIR}/key.pem")
            token_file = f"{TLS_DIR}/token"
        config = NodeConfig(
            node=node,
            cluster=self.cluster,
            client_address=Address("0.0.0.0", CLIENT_PORT + node),
            peer_address=Address("0.0.0.0", PEER_PORT + node),
            peers=_list_peers(self.first or self.nodes),
            fresh_peers=None if self.first in (None, self.nodes) else _list_peers(self.nodes),
            shared_dir=f"/shared/node_{node}" if self.copies else "/shared",
            data_dir="/data",
            faults_allowed=self.allows_faults,
            tunables=self,
            generation=self.generation,
            tls=tls_files,
            token_file=token_file,
            open_reads=self._is_local and not self.is_secured,
            has_copy=self.copies,
            marks_dir=f"/shared/{MARKER_DIR}" if self.copies else None,  # the markers must survive the loss of a copy
        )
        return {**config.to_env(), "ROUND_WINDOW_MS": f"{self.round_window_ms:g}"}

    def client_environment(self, client: int) -> dict[str, str]:
        """Return the environment of a client."""
        nodes = {node: Address(node_service_name(node), CLIENT_PORT + node) for node in range(self.nodes)}
        rate_variable = "WATCH_RATE" if self.rate is None else "RATE"
        stored = self.settings()
        environment = {
            "ID": str(client),
            "CLUSTER": self.cluster,
            "NODES": format_peers(nodes),
            "CLIENTS": str(self.client_count),
            **{variable: format_variable(stored[name]) for name, variable in CLIENT_VARIABLES.items() if name in stored},
            rate_variable: f"{self.effective_rate:g}",
            "SHARED_DIR": "/shared",
        }
        if self.logs == "text":
            environment["LOGS"] = "text"
        if self.is_secured:
            environment["TLS_CA"] = f"{TLS_DIR}/ca.pem"
            environment["CLIENT_TOKEN_FILE"] = f"{TLS_DIR}/token"
        return environment

    @property
    def has_links(self) -> bool:
        """Whether the nodes run a program of the user's, and so reach each other through the service `links`."""
        return self.node is not None or self.node_image is not None

    @property
    def node_command(self) -> list[str]:
        """The command that starts a custom node. Empty if the image's default command is used.

        Raises: UsageError.
        """
        return list(dropwhile(_ASSIGNMENT.match, self._split_node_command()))

    @property
    def node_variables(self) -> dict[str, str]:
        """The variables in front of that command, as in `PYTHONPATH=lib python node.py`. Raises: UsageError."""
        assignments = (word.partition("=") for word in takewhile(_ASSIGNMENT.match, self._split_node_command()))
        return {name: value for name, _, value in assignments}

    def _split_node_command(self) -> list[str]:
        try:
            return shlex.split(self.node or "")
        except ValueError as error:
            raise UsageError(f"--node {self.node!r} is not a command: {error}.", "Check its quotes.") from None

    def custom_node_environment(self, node: int) -> dict[str, str]:
        """Return the environment of a custom node, which reaches the other nodes through the `links` proxy."""
        builtin = self.node_environment(node)
        shared = {name: builtin[name] for name in ("ID", "CLUSTER", "BIND", "PORT", "CLUSTER_PORT", "SHARED_DIR", "DATA_DIR")}
        private = {"TMPDIR": builtin["DATA_DIR"]} if self.private_dirs else {}
        return private | self.node_variables | shared | {"PEERS": format_peers(self.custom_peers)}

    @property
    def custom_peers(self) -> dict[int, Address]:
        """The address of each custom node in PEERS. Its host name leads to the proxy, except in that node's own container."""
        return {node: Address(f"node-{node}", PEER_PORT + node) for node in range(self.nodes)}

    def links(self) -> dict[tuple[int, int], Address]:
        """Return the proxy's address for each ordered pair of nodes (source, target)."""
        peers = self.custom_peers
        return {(source, target): peers[target] for source, target in permutations(peers, 2)}

    def links_environment(self) -> dict[str, str]:
        """Return the environment of the `links` proxy."""
        environment = {
            "NODES": self.client_environment(0)["NODES"],
            "PEERS": self.node_environment(0)["PEERS"],
            "LINKS": format_links(self.links()),
            "DATA_DIR": "/data",
        }
        if self.allows_faults:
            environment["FAULTS"] = "1"
        if not self.probe or self.node_protocol != "json":
            environment["PROBE"] = "0"
        if self.logs == "text":
            environment["LOGS"] = "text"
        return environment

    def settings(self) -> dict[str, Any]:
        """Return the content of `x-votesync` in the compose file, which a later `up` starts from."""
        always = _ALWAYS_STORED | ({"node", "node_image", "node_dir"} if self.has_links else set())
        values = {name: getattr(self, name) for name in SETTINGS}
        return {name: value for name, value in values.items() if name in always or value != SETTINGS[name].default}


# The settings that the compose file stores, the node's tunables last. Most are stored only if they differ from their default.
SETTINGS = {
    setting.name: setting
    for setting in sorted(fields(ClusterSpec), key=lambda setting: setting in fields(Tunables))
    if setting.name not in {"image", "uid", "gid"}
}
OPTIONS = {name: setting for name, setting in SETTINGS.items() if setting.metadata.get("help")}
SETTING_TYPES = get_type_hints(ClusterSpec)
CLIENT_VARIABLES = {name: variable for name, option in OPTIONS.items() if (variable := option.metadata.get("client_variable"))}
_CHOICES = {name: get_args(kind) for name, kind in SETTING_TYPES.items() if get_origin(kind) is Literal}
_ALWAYS_STORED = {"nodes", "clients", "messages", "in_flight", "writer", "base_image", "publish"}
_ALWAYS_STORED |= {"round_window_ms", "election_min_ms", "election_max_ms", "heartbeat_ms"}


def _format_value(value: object) -> str:
    return f"{value:g}" if isinstance(value, float) else str(value)


def flag_of(name: str) -> str:
    """Return the option for a setting or a node's variable: ELECTION_MIN_MS is --election-min. Without an option, the name."""
    if name.lower() not in OPTIONS:
        return name
    return "--" + name.lower().replace("_", "-").removesuffix("-ms")


def format_option(name: str, value: object) -> str:
    """Return a setting as it is typed on the command line."""
    if isinstance(value, bool):
        return flag_of(name) if value else OPTIONS[name].metadata.get("usage", f"/--no-{flag_of(name)[2:]}").partition("/")[2]
    return f"{flag_of(name)} {quote_word(format_variable(value))}"


def build_spec(
    settings: Mapping[str, Any], options: Mapping[str, Any], *, cluster: str, image: str, uid: int, gid: int
) -> ClusterSpec:
    """Combine the settings of an existing file with the options given now. An option that is None was not given.

    With --messages or --in-flight and no --rate, clients send as fast as they can. A standalone project has other
    defaults, `STANDALONE_DEFAULTS`.

    Raises: UsageError.
    """
    values = {name: settings.get(name, setting.default) for name, setting in SETTINGS.items() if name != "cluster"}
    if options.get("standalone"):
        values |= STANDALONE_DEFAULTS
    values |= {name: value for name, value in options.items() if value is not None}
    if values["rate"] is None and any(options.get(name) is not None for name in ("messages", "in_flight")):
        values["rate"] = 0.0
    try:
        return ClusterSpec(cluster=cluster, image=image, uid=uid, gid=gid, **values)
    except TypeError, AttributeError, ValueError:
        _check_option_types(options)
        hint = f"Recreate the file with {format_command('generate --force')}."
        if settings.get("node") or settings.get("node_image"):  # that command would replace the user's node
            hint = "Correct them, or write the file again with the options that you used, and --force."
        raise UsageError("The settings under x-votesync in the compose file are damaged.", hint) from None


def _check_option_types(options: Mapping[str, Any]) -> None:
    """Raise a UsageError for the first option whose value has the wrong type, as a keyword of `Cluster` may."""
    for name, value in options.items():
        try:
            msgspec.convert(value, SETTING_TYPES[name] | None)
        except msgspec.ValidationError as error:
            raise UsageError(f"The setting {name} cannot be {value!r}.", f"{error}.") from None


def project_name(flag: str | None, environment: Mapping[str, str], directory: str) -> str:
    """Return the project's name by compose's rules: the flag, then COMPOSE_PROJECT_NAME, then the sanitized directory name.

    Raises: UsageError if the flag or the variable is not a valid project name.
    """
    for source, name in (("--project-name", flag), ("COMPOSE_PROJECT_NAME", environment.get("COMPOSE_PROJECT_NAME"))):
        if name:
            if not _PROJECT.match(name):
                raise UsageError(
                    f"{source} {name!r} is not a valid project name.",
                    "Use lower-case letters, digits, - and _, starting with a letter or a digit.",
                )
            return name
    return re.sub(r"[^a-z0-9_-]", "", directory.lower()).lstrip("_-") or "votesync"
