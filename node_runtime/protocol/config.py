"""The configuration of nodes, clients and the relay, all of which comes from environment variables.

`NodeConfig` both reads and writes the environment, so that the command line writes exactly what a node reads. Durations are in
milliseconds unless stated otherwise.
"""

import hashlib
import ipaddress
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import Any, Literal, NamedTuple, get_args, get_type_hints

from node_runtime.errors import ConfigError
from node_runtime.protocol.blocks import find_text_problem, is_session
from node_runtime.protocol.layout import MARKER_DIR
from node_runtime.protocol.messages import MAX_NODES, MAX_SEQ, NodeId, Policy

_PEER = re.compile(r"(\d{1,3})=(\[[0-9a-fA-F:]+\]|[A-Za-z0-9_.-]+):(\d{1,5})\Z")
_HOST = re.compile(r"(\[[0-9a-fA-F:]+\]|[A-Za-z0-9_.-]+)\Z")
_LINK = re.compile(r"(\d{1,3}):(\d{1,3})=([A-Za-z0-9_.-]+):(\d{1,5})\Z")
CLUSTER_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,62}\Z")


@dataclass(frozen=True, slots=True)
class Address:
    """A TCP `port` on a `host`, which is a name or an IP address."""

    host: str
    port: int

    def __str__(self) -> str:
        if ":" in self.host:  # IPv6
            return f"[{self.host}]:{self.port}"
        return f"{self.host}:{self.port}"

    @classmethod
    def parse(cls, text: str) -> Address:
        """Return the address that `text` gives as `host:port`.

        Raises:
            ValueError: The text is not such an address.
        """
        host, _, port = text.rpartition(":")
        if len(text) > 255 or not _HOST.match(host) or not port.isdigit() or not 0 < int(port) < 65536:
            raise ValueError(f"{text!r} is not a valid address. It must be host:port, at most 255 characters.")
        return cls(host.strip("[]"), int(port))


def is_loopback(host: str) -> bool:
    """Return whether a name or an IP address can be reached only from this machine."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:  # it is a name
        return host == "localhost"


class TlsFiles(NamedTuple):
    """The paths of three PEM files: the trusted certificate authority, this node's certificate, and its private key."""

    ca: str
    cert: str
    key: str


def _tunable(default: float | bool | str, minimum: float = 0, maximum: float = 1e9, *, help: str = "") -> Any:
    """Declare a field of `Tunables`. The limits are those of a number. With `help`, `votesync up` offers it as an option."""
    return field(default=default, metadata={"range": (minimum, maximum), "help": help})


@dataclass(frozen=True, slots=True)
class Tunables:
    """The settings that a user chooses for all nodes. Each is read from the variable of the same name, such as HEARTBEAT_MS.

    The type of a field is `int`, `float`, `bool`, `str`, or a `Literal` of lower-case words.
    """

    writer: Literal["turns", "winner"] = _tunable(
        "turns", help="Who writes a round: each node its own messages (turns), or one node all of them (winner)"
    )
    keep: Literal["all", "recent"] = _tunable(
        "all", help="Which rounds the journals keep: all, or only those after a checkpoint (recent, which needs --copies)"
    )
    logs: Literal["json", "text"] = _tunable(
        "json", help="What services print: the vote log (json) or sentences (text). With text, the vote log goes to a file"
    )
    round_window_ms: float = _tunable(10.0, 0, 60_000, help="How long a round waits for messages")
    election_min_ms: float = _tunable(400.0, 10, 600_000, help="Shortest election timeout")
    election_max_ms: float = _tunable(800.0, 20, 600_000, help="Longest election timeout")
    heartbeat_ms: float = _tunable(80.0, 1, 100_000, help="Interval between the leader's heartbeats")
    turn_timeout_ms: float = _tunable(250.0, 1, 100_000)  # how long a turn may stall before the leader writes it
    ack_timeout_ms: float = _tunable(5000.0, 10, 3_600_000)  # how long a message may wait before its client gets an error
    rounds_in_flight: int = _tunable(4, 1, 64)  # how many rounds may be proposed and not yet decided
    round_messages: int = _tunable(4096, 1, 65_536)  # the maximum number of messages in a round
    writer_turns: int = _tunable(2, 0, 65_536)  # the most turns per writer before a round is split
    queue_messages: int = _tunable(8192, 16, 1_000_000)  # the node stops reading from clients while this many messages wait
    segment_bytes: int = _tunable(16 * 1024 * 1024, 65_536, 1 << 30)  # the size of a journal file
    checkpoint_bytes: int = _tunable(16 * 1024 * 1024, 1024, 64 * 1024 * 1024)  # the file's growth between checkpoints
    demo_rounds: bool = _tunable(False)  # the leader waits up to 200 ms so that the demo clients share a round


def scale_timeouts(tunables: Tunables, members: int) -> Tunables:
    """Return the settings for a cluster of this size. Above 16 members, the timeouts grow, unless the user has changed one.

    When all nodes time out, each asks all others for their votes. If a machine cannot handle that many messages within the
    election timeout, the nodes time out again, and never stop. Heartbeats stay frequent enough for a node with the timeouts of
    a small cluster, such as one that has not yet learned that the cluster has grown.
    """
    factor = (members - 8) / 8
    factors = {"election_min_ms": factor, "election_max_ms": factor, "turn_timeout_ms": factor, "heartbeat_ms": min(factor, 3)}
    defaults = Tunables()
    if factor <= 1 or any(getattr(tunables, name) != getattr(defaults, name) for name in factors):
        return tunables
    return replace(tunables, **{name: getattr(defaults, name) * factors[name] for name in factors})


TUNABLES = {tunable.name.upper(): tunable for tunable in fields(Tunables)}
_TUNABLE_TYPES = get_type_hints(Tunables)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """The configuration of one node. `peers` are the initial members; a node that is not among them waits to be added.

    With `tls`, both ports use TLS. With `token_file`, clients have to present the token that it contains.
    """

    node: NodeId
    cluster: str
    client_address: Address
    peer_address: Address
    peers: Mapping[NodeId, Address]
    shared_dir: str
    data_dir: str
    faults_allowed: bool = False
    seed: int | None = None
    tunables: Tunables = Tunables()
    tls: TlsFiles | None = None
    token_file: str | None = None
    has_copy: bool = False  # `shared_dir` is not shared: this node writes a complete output.txt of its own there
    marks_dir: str | None = None  # for the files that record which nodes have had a journal; None means `shared_dir`
    generation: int = 0  # how often the cluster was recovered after the loss of its majority
    cluster_id: str | None = None  # distinguishes this cluster from others of the same name, such as its copies
    open_reads: bool = False  # whether clients at any address may read without a token; otherwise only those on loopback may
    addresses: Mapping[NodeId, Address] | None = None  # of the present members; the log may have another engine's addresses
    local_engine_dir: str | None = None  # the state file there has the only addresses that this node dials (invariant 122)
    fresh_peers: Mapping[NodeId, Address] | None = None  # the first members of a new cluster, if they differ from `peers`

    @property
    def policy(self) -> Policy:
        """Which nodes write a round to the file."""
        return Policy[self.tunables.writer.upper()]

    @property
    def text_logs(self) -> bool:
        """Whether the node prints sentences, and keeps the vote log in `data_dir`."""
        return self.tunables.logs == "text"

    @property
    def marker_dir(self) -> str:
        """The directory of this cluster's marker files."""
        root = self.marks_dir or f"{self.shared_dir}/{MARKER_DIR}"
        return f"{root}/{self.cluster}"

    @property
    def cluster_tag(self) -> bytes:
        """Eight bytes that identify the cluster and its generation.

        Every frame and journal has them, so that those of another cluster are refused (invariants 27, 51 and 111).
        """
        name = f"{self.cluster}/{self.generation}" if self.generation else self.cluster
        return hashlib.blake2b(name.encode(), digest_size=8).digest()

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> NodeConfig:
        """Read the configuration from environment variables.

        Raises: ConfigError with the variable, its value and what is expected.
        """
        node = _read_integer(env, "ID", None, 0, MAX_NODES - 1)
        bind = env.get("BIND", "0.0.0.0")
        peers = parse_peers("PEERS", env.get("PEERS", ""))
        cluster = env.get("CLUSTER", "votesync")
        if not CLUSTER_NAME.match(cluster):
            raise ConfigError("CLUSTER", cluster, "lower-case letters, digits, - and _, starting with a letter or digit")
        has_copy = _read_choice(env, "FILE", ("shared", "copies")) == "copies"
        tunables = read_tunables(env)
        if tunables.keep == "recent" and not has_copy:
            raise ConfigError("KEEP", tunables.keep, "all, unless each node has its own copy of the file (FILE=copies)")
        return cls(
            node=node,
            cluster=cluster,
            client_address=Address(bind, _read_integer(env, "PORT", 5000 + node, 1, 65535)),
            peer_address=Address(bind, _read_integer(env, "CLUSTER_PORT", 6000 + node, 1, 65535)),
            peers=peers,
            shared_dir=_read_path(env, "SHARED_DIR", "/shared"),
            data_dir=_read_path(env, "DATA_DIR", "/data"),
            faults_allowed=_read_boolean(env, "FAULTS"),
            seed=_read_integer(env, "SEED", 0, 0, 2**63) if "SEED" in env else None,
            tunables=tunables,
            tls=tls_files(env),
            token_file=env.get("CLIENT_TOKEN_FILE") or None,
            has_copy=has_copy,
            generation=_read_integer(env, "GENERATION", 0, 0, 2**31),
            cluster_id=env.get("CLUSTER_ID") or None,
            open_reads=_read_boolean(env, "OPEN_READS"),
            marks_dir=_read_path(env, "MARKS_DIR", "") if env.get("MARKS_DIR") else None,
            addresses=parse_peers("ADDRESSES", env["ADDRESSES"]) if env.get("ADDRESSES") else None,
            local_engine_dir=env.get(LOCAL_ENGINE_DIR) or None,
            fresh_peers=parse_peers(FRESH_PEERS, env[FRESH_PEERS]) if env.get(FRESH_PEERS) else None,
        )

    def to_env(self) -> dict[str, str]:
        """Return the environment variables from which `from_env` reads this configuration. Optional defaults are omitted."""
        env = {
            "ID": str(self.node),
            "CLUSTER": self.cluster,
            "BIND": self.client_address.host,
            "PORT": str(self.client_address.port),
            "CLUSTER_PORT": str(self.peer_address.port),
            "PEERS": format_peers(self.peers),
            "SHARED_DIR": self.shared_dir,
            "DATA_DIR": self.data_dir,
            "WRITER": self.tunables.writer,
        }
        if self.fresh_peers is not None:
            env[FRESH_PEERS] = format_peers(self.fresh_peers)
        if self.has_copy:
            env["FILE"] = "copies"
        if self.generation:
            env["GENERATION"] = str(self.generation)
        if self.cluster_id is not None:
            env["CLUSTER_ID"] = self.cluster_id
        if self.marks_dir is not None:
            env["MARKS_DIR"] = self.marks_dir
        if self.addresses is not None:
            env["ADDRESSES"] = format_peers(self.addresses)
        if self.local_engine_dir is not None:
            env[LOCAL_ENGINE_DIR] = self.local_engine_dir
        if self.faults_allowed:
            env["FAULTS"] = "1"
        if self.open_reads:
            env["OPEN_READS"] = "1"
        if self.seed is not None:
            env["SEED"] = str(self.seed)
        if self.tls is not None:
            env |= dict(zip(TLS_VARIABLES, self.tls, strict=True))
        if self.token_file is not None:
            env["CLIENT_TOKEN_FILE"] = self.token_file
        for variable, tunable in TUNABLES.items():
            value = getattr(self.tunables, tunable.name)
            if value != tunable.default:
                env[variable] = format_variable(value)
        return env


DEMO_MESSAGES = 50  # in a batch of a demo client
DEMO_WINDOW_MS = 200.0  # enough for messages that are sent together to arrive, on a busy machine too
FRESH_PEERS = "FRESH_PEERS"
LOCAL_ENGINE_DIR = "LOCAL_ENGINE_DIR"
TLS_VARIABLES = "TLS_CA", "TLS_CERT", "TLS_KEY"  # in the order of TlsFiles
OUTPUT_NAME = "output.txt"  # in the shared directory
KEPT_LOG_FILE = "votes.log"  # in the data directory of a node, or of the links, with LOGS=text


def _has_text_logs(env: Mapping[str, str]) -> bool:
    """Return whether a service prints sentences instead of JSON. Raises: ConfigError."""
    return bool(read_tunable(env, "LOGS") == "text")


def parse_peers(variable: str, text: str) -> dict[NodeId, Address]:
    """Read `0=host:port,1=host:port,…`: every id from 0 to N-1 once.

    Raises: ConfigError.
    """
    expected = "0=host:port,1=host:port,… with each id from 0 to N-1 exactly once"
    peers: dict[NodeId, Address] = {}
    for item in _split_list(text):
        match = _PEER.match(item)
        if match is None:
            raise ConfigError(variable, text, expected)
        node, host, port = match.groups()
        if int(node) in peers or not 0 < int(port) < 65536:
            raise ConfigError(variable, text, expected)
        peers[int(node)] = Address(host.strip("[]"), int(port))
    if not peers or sorted(peers) != list(range(len(peers))) or len(peers) > MAX_NODES:
        raise ConfigError(variable, text, expected)
    return peers


def format_peers(peers: Mapping[NodeId, Address]) -> str:
    """Return the text that `parse_peers` reads."""
    return ",".join(f"{node}={address}" for node, address in sorted(peers.items()))


def tls_files(env: Mapping[str, str]) -> TlsFiles | None:
    """Read TLS_CA, TLS_CERT and TLS_KEY. Return None if none of them is set.

    Raises: ConfigError if only some are set.
    """
    paths = [env.get(variable, "") for variable in TLS_VARIABLES]
    if not any(paths):
        return None
    if not all(paths):
        missing = TLS_VARIABLES[paths.index("")]
        raise ConfigError(
            missing, env.get(missing), "the path of a PEM file, since TLS needs all of TLS_CA, TLS_CERT and TLS_KEY"
        )
    return TlsFiles(*paths)


@dataclass(frozen=True, slots=True)
class LinksConfig:
    """The configuration of the relay, which carries the traffic between custom nodes.

    `nodes` are the addresses at which the nodes accept clients, and `peers` those at which they accept each other. `links` has,
    for each (source, target), the address at which the relay accepts the source's connections to the target.
    """

    nodes: Mapping[NodeId, Address]
    peers: Mapping[NodeId, Address]
    links: Mapping[tuple[NodeId, NodeId], Address]
    data_dir: str
    faults_allowed: bool = False
    text_logs: bool = False  # print sentences, and keep the records in `data_dir`

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> LinksConfig:
        """Read the configuration from environment variables.

        Raises: ConfigError with the variable, its value and what is expected.
        """
        return cls(
            parse_peers("NODES", env.get("NODES", "")),
            parse_peers("PEERS", env.get("PEERS", "")),
            parse_links(env.get("LINKS", "")),
            _read_path(env, "DATA_DIR", "/data"),
            _read_boolean(env, "FAULTS"),
            _has_text_logs(env),
        )


def parse_links(text: str) -> dict[tuple[NodeId, NodeId], Address]:
    """Read `0:1=host:port,1:0=host:port,…`: the relay's address for each pair of source and target node.

    Raises: ConfigError.
    """
    expected = "0:1=host:port,1:0=host:port,… with two node ids for each link"
    links: dict[tuple[NodeId, NodeId], Address] = {}
    for item in _split_list(text):
        match = _LINK.match(item)
        if match is None:
            raise ConfigError("LINKS", text, expected)
        source, target, host, port = match.groups()
        if not 0 < int(port) < 65536:
            raise ConfigError("LINKS", text, expected)
        links[int(source), int(target)] = Address(host, int(port))
    return links


def _split_list(text: str) -> list[str]:
    """Split a comma-separated list, ignoring whitespace and empty items."""
    items = [item.strip() for item in text.split(",")]
    return [item for item in items if item]


def format_links(links: Mapping[tuple[NodeId, NodeId], Address]) -> str:
    """Return the text that `parse_links` reads."""
    return ",".join(f"{source}:{target}={address}" for (source, target), address in sorted(links.items()))


def _read_integer(env: Mapping[str, str], name: str, default: int | None, minimum: int, maximum: int) -> int:
    """Read a variable that consists of digits only. `_read_number` also accepts signs, spaces and fractions."""
    text = env.get(name)
    if text is None or text == "":
        if default is None:
            raise ConfigError(name, text, f"a whole number from {minimum} to {maximum}")
        return default
    if not text.isascii() or not text.isdigit() or len(text) > 20 or not minimum <= int(text) <= maximum:
        raise ConfigError(name, text, f"a whole number from {minimum} to {maximum}")
    return int(text)


def _read_boolean(env: Mapping[str, str], name: str) -> bool:
    text = env.get(name, "0").lower()
    if text not in {"0", "1", "true", "false", ""}:
        raise ConfigError(name, text, "1 or 0")
    return text in {"1", "true"}


def _read_path(env: Mapping[str, str], name: str, default: str) -> str:
    text = env.get(name, default)
    if not text or "\0" in text:
        raise ConfigError(name, text, "a directory")
    return text


def _read_choice(env: Mapping[str, str], name: str, choices: tuple[str, ...]) -> str:
    text = env.get(name, choices[0])
    if text.lower() not in choices:
        raise ConfigError(name, text, " or ".join(choices))
    return text.lower()


def format_variable(value: object) -> str:
    """Return the value of a setting as the text of an environment variable."""
    if isinstance(value, float):
        return str(value).removesuffix(".0")
    return str(value)


def read_tunable(env: Mapping[str, str], variable: str) -> Any:
    """Return the value that an environment gives to one field of `Tunables`, or else its default. Raises: ConfigError."""
    tunable = TUNABLES[variable]
    if variable not in env:
        return tunable.default
    kind = _TUNABLE_TYPES[tunable.name]
    if kind is str:
        return env[variable]
    if kind is bool:
        return _read_boolean(env, variable)
    if kind in (int, float):
        minimum, maximum = tunable.metadata["range"]
        return _read_number(env, variable, None, minimum, maximum, whole=kind is int)
    return _read_choice(env, variable, get_args(kind))


def read_tunables(env: Mapping[str, str]) -> Tunables:
    """Return the tunables in an environment. Raises: ConfigError."""
    tunables = Tunables(**{tunable.name: read_tunable(env, variable) for variable, tunable in TUNABLES.items()})
    if tunables.election_max_ms <= tunables.election_min_ms:
        raise ConfigError("ELECTION_MAX_MS", tunables.election_max_ms, "more than ELECTION_MIN_MS")
    if tunables.heartbeat_ms * 2 > tunables.election_min_ms:
        raise ConfigError("HEARTBEAT_MS", tunables.heartbeat_ms, "at most half of ELECTION_MIN_MS")
    return tunables


HISTORY_DIR = "history"  # in the shared directory
HISTORY_VERSION = 1  # of the format of the histories in it


@dataclass(frozen=True, slots=True)
class LoadConfig:
    """The configuration of a client that generates load.

    Attributes:
        id: The id of the client, counted from 0.
        nodes: The id and the address of each node, in the order in which the client tries them.
        session: The client's name in the file.
        shared_dir: The directory of the shared file. The client keeps its history below it.
        messages: How many messages to send. With None, the client sends until it is stopped.
        rate: How many messages to send per second; 0 means as fast as they are acknowledged.
        in_flight: How many messages may be unacknowledged at a time.
        text: The text of each message. `{seq}` is replaced by the number of the message.
        timeout: After how many seconds a client process gives up, or None for no limit.
        cluster: The name of the cluster. Nodes of another cluster are not used.
        is_rate_default: Whether the rate comes from WATCH_RATE instead of RATE. Such a rate only keeps the cluster slow
            enough to watch, and is lifted when someone waits for the client to finish.
        clients: How many clients begin together, including this one.
        text_logs: Whether the client prints sentences instead of JSON.
        answer_timeout: How many seconds a node may take to answer before the client tries the next one.
    """

    id: int
    nodes: tuple[tuple[NodeId, Address], ...]
    session: str
    shared_dir: str = "/shared"
    messages: int | None = 50
    rate: float = 0.0
    in_flight: int = 1
    text: str = "{seq}"
    timeout: float | None = None
    cluster: str | None = None
    is_rate_default: bool = False
    clients: int = 1
    text_logs: bool = False
    answer_timeout: float = 3.0

    @property
    def full_speed_request(self) -> Path:
        """The file whose existence asks this client to send the rest of its batch at full speed."""
        return self.history.with_suffix(".full-speed")

    @property
    def history(self) -> Path:
        """The path of this client's history. File names count from 1 like service names, while ids count from 0."""
        return Path(self.shared_dir) / HISTORY_DIR / f"client_{self.id + 1}.jsonl"

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> LoadConfig:
        """Return the configuration that the environment variables in `env` describe.

        Raises:
            ConfigError: A variable is invalid. The error names the variable, its value and what is expected.
        """
        client_id = int(_read_number(env, "ID", None, 0, MAX_NODES - 1, whole=True))
        session = env.get("SESSION") or str(client_id)
        if not is_session(session):
            raise ConfigError("SESSION", session, "1 to 64 letters, digits or _ . : -")
        text = env.get("TEXT") or "{seq}"
        if find_text_problem(text) is not None:
            raise ConfigError("TEXT", text, "one line of at most 16384 bytes; {seq} is replaced by the number of the message")
        timeout = _read_number(env, "TIMEOUT", 0.0, 0, 1e9)
        is_rate_default = has_default_rate(env)
        return cls(
            id=client_id,
            nodes=order_nodes_for_client(client_id, parse_peers("NODES", env.get("NODES", ""))),
            session=session,
            shared_dir=env.get("SHARED_DIR") or "/shared",
            # Half of the range, since a session continues after the sequence numbers that it has already used.
            messages=int(_read_number(env, "MESSAGES", DEMO_MESSAGES, 0, MAX_SEQ // 2, whole=True)),
            rate=_read_number(env, "WATCH_RATE" if is_rate_default else "RATE", 0.0, 0, 1e9),
            in_flight=int(_read_number(env, "IN_FLIGHT", 1, 1, 1_000_000, whole=True)),
            text=text,
            timeout=timeout or None,
            cluster=env.get("CLUSTER") or None,
            is_rate_default=is_rate_default,
            clients=int(_read_number(env, "CLIENTS", 1, 1, MAX_NODES, whole=True)),
            text_logs=_has_text_logs(env),
            answer_timeout=_read_number(env, "ANSWER_TIMEOUT", 3.0, 0.01, 1e6),
        )


def find_group_file(shared_dir: Path, client_id: int) -> Path:
    """Return the path of the file in which votesync tells a client how many clients it starts together with this one."""
    return shared_dir / HISTORY_DIR / f".client_{client_id + 1}.group"


def has_default_rate(env: Mapping[str, str]) -> bool:
    """Return True if a client with this environment is slowed down only for watching, not by the user's own RATE."""
    return bool(env.get("WATCH_RATE")) and not env.get("RATE")


def order_nodes_for_client(client_id: int, nodes: Mapping[NodeId, Address]) -> tuple[tuple[NodeId, Address], ...]:
    """Return the nodes in the order in which a client tries them: its own node, then the following ones, wrapping around.

    A client's own node is the one with the same id. If there is none, the clients are distributed round-robin.
    """
    own_node = client_id
    if own_node not in nodes:
        own_node = sorted(nodes)[client_id % len(nodes)]
    ordered = sorted(nodes, key=lambda node: (node - own_node) % MAX_NODES)
    return tuple((node, nodes[node]) for node in ordered)


def _read_number(
    env: Mapping[str, str], name: str, default: float | None, minimum: float, maximum: float, *, whole: bool = False
) -> float:
    text = env.get(name, "")
    if not text and default is not None:
        text = repr(default)
    try:
        value = int(text) if whole else float(text)
    except ValueError:
        value = math.nan  # fails the range check below
    if not minimum <= value <= maximum:
        kind = "whole number" if whole else "number"
        raise ConfigError(name, env.get(name), f"a {kind} from {minimum:.16g} to {maximum:.16g}")
    return value
