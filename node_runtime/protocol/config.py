"""The configuration of a node: `NodeConfig` reads and writes the environment, so that the CLI writes what the node reads.

Durations are in milliseconds in the environment and in ticks (microseconds) in the fields that end in `_ticks`.
"""

from __future__ import annotations

import hashlib
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, NamedTuple

from node_runtime.errors import ConfigError
from node_runtime.protocol.blocks import is_session, text_fault
from node_runtime.protocol.messages import MAX_NODES, MAX_SEQ, NodeId, Policy

_PEER = re.compile(r"(\d{1,3})=(\[[0-9a-fA-F:]+\]|[A-Za-z0-9_.-]+):(\d{1,5})\Z")
_HOST = re.compile(r"(\[[0-9a-fA-F:]+\]|[A-Za-z0-9_.-]+)\Z")
_LINK = re.compile(r"(\d{1,3}):(\d{1,3})=([A-Za-z0-9_.-]+):(\d{1,5})\Z")
_CLUSTER = re.compile(r"[a-z0-9][a-z0-9_-]{0,62}\Z")


@dataclass(frozen=True, slots=True)
class Address:
    """A host name or address and a TCP port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @classmethod
    def parse(cls, text: str) -> Address:
        """Read `host:port`.

        Raises: ValueError.
        """
        host, _, port = text.rpartition(":")
        if len(text) > 255 or not _HOST.match(host) or not port.isdigit() or not 0 < int(port) < 65536:
            raise ValueError(f"{text!r} is no address. It must be host:port, at most 255 characters.")
        return cls(host.strip("[]"), int(port))


class TlsFiles(NamedTuple):
    """Paths of PEM files: the authority whose certificates are accepted, and the own certificate with its key."""

    ca: str
    cert: str
    key: str


def _tunable(default: float, least: float, most: float, option: str = "") -> Any:
    """A field of `Tunables`. With `option`, which is its help, `votesync up` has an option for it."""
    return field(default=default, metadata={"range": (least, most), "help": option})


@dataclass(frozen=True, slots=True)
class Tunables:
    """The numbers that tune a node. Each is set by the environment variable of its name: ELECTION_MIN_MS."""

    round_window_ms: float = _tunable(10.0, 0, 60_000, "How long a round waits for messages")
    election_min_ms: float = _tunable(400.0, 10, 600_000, "Shortest election timeout")
    election_max_ms: float = _tunable(800.0, 20, 600_000, "Longest election timeout")
    heartbeat_ms: float = _tunable(80.0, 1, 100_000, "Interval between the leader's heartbeats")
    turn_timeout_ms: float = _tunable(250.0, 1, 100_000)
    ack_timeout_ms: float = _tunable(5000.0, 10, 3_600_000)
    rounds_in_flight: int = _tunable(4, 1, 64)
    round_messages: int = _tunable(4096, 1, 65_536)
    writer_turns: int = _tunable(2, 0, 65_536)
    queue_messages: int = _tunable(8192, 16, 1_000_000)
    segment_bytes: int = _tunable(16 * 1024 * 1024, 65_536, 1 << 30)
    checkpoint_bytes: int = _tunable(16 * 1024 * 1024, 1024, 64 * 1024 * 1024)


TUNABLES = {tunable.name.upper(): tunable for tunable in fields(Tunables)}


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """The configuration of one node. `peers` are the first members; a node that is none of them waits to be added.

    With `tls`, both ports speak TLS. With `token_file`, clients have to show the token in it.
    """

    node: NodeId
    cluster: str
    client_address: Address
    peer_address: Address
    peers: Mapping[NodeId, Address]
    shared_dir: str
    data_dir: str
    policy: Policy = Policy.TURNS
    faults_allowed: bool = False
    seed: int | None = None
    tunables: Tunables = Tunables()
    tls: TlsFiles | None = None
    token_file: str | None = None
    has_copy: bool = False  # `shared_dir` is this node's own, with a copy of the file
    marks_dir: str | None = None  # where the nodes leave the marks of their journals; None: in `shared_dir`
    keep: str = "all"  # or "recent": journal segments behind a checkpoint may be deleted
    generation: int = 0  # how often the cluster was recovered after the loss of its majority
    open_reads: bool = False  # without `token_file`: whoever can connect may read, not only on loopback

    @property
    def cluster_tag(self) -> bytes:
        """Eight bytes that stand in each frame and each journal: another cluster's are refused (rules 27, 51, 111)."""
        name = f"{self.cluster}/{self.generation}" if self.generation else self.cluster
        return hashlib.blake2b(name.encode(), digest_size=8).digest()

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> NodeConfig:
        """Read the environment.

        Raises: ConfigError naming the variable, what it got and what it takes.
        """
        node = _integer(env, "ID", None, 0, MAX_NODES - 1)
        bind = env.get("BIND", "0.0.0.0")
        peers = parse_peers("PEERS", env.get("PEERS", ""))
        cluster = env.get("CLUSTER", "votesync")
        if not _CLUSTER.match(cluster):
            raise ConfigError("CLUSTER", cluster, "lower-case letters, digits, - and _, starting with a letter or digit")
        has_copy, keep = _choice(env, "FILE", ("shared", "copies")) == "copies", _choice(env, "KEEP", ("all", "recent"))
        if keep == "recent" and not has_copy:
            raise ConfigError("KEEP", keep, "all, unless each node has its own copy of the file (FILE=copies)")
        return cls(
            node=node,
            cluster=cluster,
            client_address=Address(bind, _integer(env, "PORT", 5000 + node, 1, 65535)),
            peer_address=Address(bind, _integer(env, "CLUSTER_PORT", 6000 + node, 1, 65535)),
            peers=peers,
            shared_dir=_path(env, "SHARED_DIR", "/shared"),
            data_dir=_path(env, "DATA_DIR", "/data"),
            policy=Policy[_choice(env, "WRITER", ("turns", "winner")).upper()],
            faults_allowed=_boolean(env, "FAULTS"),
            seed=_integer(env, "SEED", 0, 0, 2**63) if "SEED" in env else None,
            tunables=_tunables(env),
            tls=tls_files(env),
            token_file=env.get("CLIENT_TOKEN_FILE") or None,
            has_copy=has_copy,
            keep=keep,
            generation=_integer(env, "GENERATION", 0, 0, 2**31),
            open_reads=_boolean(env, "OPEN_READS"),
            marks_dir=_path(env, "MARKS_DIR", "") if env.get("MARKS_DIR") else None,
        )

    def to_env(self) -> dict[str, str]:
        """The environment from which `from_env` reads this config back; defaults are left out."""
        env = {
            "ID": str(self.node),
            "CLUSTER": self.cluster,
            "BIND": self.client_address.host,
            "PORT": str(self.client_address.port),
            "CLUSTER_PORT": str(self.peer_address.port),
            "PEERS": format_peers(self.peers),
            "SHARED_DIR": self.shared_dir,
            "DATA_DIR": self.data_dir,
            "WRITER": self.policy.name.lower(),
        }
        if self.has_copy:
            env["FILE"] = "copies"
        if self.keep != "all":
            env["KEEP"] = self.keep
        if self.generation:
            env["GENERATION"] = str(self.generation)
        if self.marks_dir is not None:
            env["MARKS_DIR"] = self.marks_dir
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
            if (value := getattr(self.tunables, tunable.name)) != tunable.default:
                env[variable] = str(value).removesuffix(".0")
        return env


TLS_VARIABLES = "TLS_CA", "TLS_CERT", "TLS_KEY"  # in the order of TlsFiles


def parse_peers(variable: str, text: str) -> dict[NodeId, Address]:
    """Read `0=host:port,1=host:port,…`: every id from 0 to N-1 once.

    Raises: ConfigError.
    """
    takes = "0=host:port,1=host:port,… with each id from 0 to N-1 exactly once"
    peers: dict[NodeId, Address] = {}
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        match = _PEER.match(part)
        if match is None or int(match[1]) in peers or not 0 < int(match[3]) < 65536:
            raise ConfigError(variable, text, takes)
        peers[int(match[1])] = Address(match[2].strip("[]"), int(match[3]))
    if not peers or sorted(peers) != list(range(len(peers))) or len(peers) > MAX_NODES:
        raise ConfigError(variable, text, takes)
    return peers


def format_peers(peers: Mapping[NodeId, Address]) -> str:
    """The text that `parse_peers` reads."""
    return ",".join(f"{node}={address}" for node, address in sorted(peers.items()))


def tls_files(env: Mapping[str, str]) -> TlsFiles | None:
    """Read TLS_CA, TLS_CERT and TLS_KEY; None if there are none.

    Raises: ConfigError if only some are there.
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
    """The configuration of the links between nodes that have none of their own.

    `nodes` is where the nodes accept clients, `peers` where they accept each other, and `links` where the way from one node
    to another begins.
    """

    nodes: Mapping[NodeId, Address]
    peers: Mapping[NodeId, Address]
    links: Mapping[tuple[NodeId, NodeId], Address]
    data_dir: str
    faults_allowed: bool = False

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> LinksConfig:
        """Read the environment.

        Raises: ConfigError naming the variable, what it got and what it takes.
        """
        return cls(
            parse_peers("NODES", env.get("NODES", "")),
            parse_peers("PEERS", env.get("PEERS", "")),
            parse_links(env.get("LINKS", "")),
            _path(env, "DATA_DIR", "/data"),
            _boolean(env, "FAULTS"),
        )


def parse_links(text: str) -> dict[tuple[NodeId, NodeId], Address]:
    """Read `0:1=host:port,1:0=host:port,…`: where each link begins that leads from one node to another.

    Raises: ConfigError.
    """
    links: dict[tuple[NodeId, NodeId], Address] = {}
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        match = _LINK.match(part)
        if match is None or not 0 < int(match[4]) < 65536:
            raise ConfigError("LINKS", text, "0:1=host:port,1:0=host:port,… with two node ids for each link")
        links[int(match[1]), int(match[2])] = Address(match[3], int(match[4]))
    return links


def format_links(links: Mapping[tuple[NodeId, NodeId], Address]) -> str:
    """The text that `parse_links` reads."""
    return ",".join(f"{source}:{target}={address}" for (source, target), address in sorted(links.items()))


def _integer(env: Mapping[str, str], name: str, default: int | None, least: int, most: int) -> int:
    text = env.get(name)
    if text is None or text == "":
        if default is None:
            raise ConfigError(name, text, f"a whole number from {least} to {most}")
        return default
    if not text.isascii() or not text.isdigit() or len(text) > 20 or not least <= int(text) <= most:
        raise ConfigError(name, text, f"a whole number from {least} to {most}")
    return int(text)


def _boolean(env: Mapping[str, str], name: str) -> bool:
    text = env.get(name, "0").lower()
    if text not in {"0", "1", "true", "false", ""}:
        raise ConfigError(name, text, "1 or 0")
    return text in {"1", "true"}


def _path(env: Mapping[str, str], name: str, default: str) -> str:
    text = env.get(name, default)
    if not text or "\0" in text:
        raise ConfigError(name, text, "a directory")
    return text


def _choice(env: Mapping[str, str], name: str, choices: tuple[str, str]) -> str:
    text = env.get(name, choices[0])
    if text.lower() not in choices:
        raise ConfigError(name, text, " or ".join(choices))
    return text.lower()


def _tunables(env: Mapping[str, str]) -> Tunables:
    values: dict[str, Any] = {
        tunable.name: _number(env, variable, None, *tunable.metadata["range"], whole=isinstance(tunable.default, int))
        for variable, tunable in TUNABLES.items()
        if variable in env
    }
    tunables = Tunables(**values)
    if tunables.election_max_ms <= tunables.election_min_ms:
        raise ConfigError("ELECTION_MAX_MS", tunables.election_max_ms, "more than ELECTION_MIN_MS")
    if tunables.heartbeat_ms * 2 > tunables.election_min_ms:
        raise ConfigError("HEARTBEAT_MS", tunables.heartbeat_ms, "at most half of ELECTION_MIN_MS")
    return tunables


HISTORY_DIR = "history"  # in the shared directory
HISTORY_VERSION = 1  # of the format of the histories in it


@dataclass(frozen=True, slots=True)
class LoadConfig:
    """The configuration of a client. `rate` is messages a second, 0 as fast as they are acknowledged.

    `messages` is None where nobody knows how many will come. `is_rate_default`: the rate only keeps the cluster slow enough to
    watch (WATCH_RATE, not RATE), and ends when somebody waits for the client.
    """

    id: int
    nodes: tuple[tuple[NodeId, Address], ...]  # its own first
    session: str
    shared_dir: str = "/shared"
    messages: int | None = 50
    rate: float = 0.0
    in_flight: int = 1
    text: str = "{seq}"
    timeout: float | None = None
    cluster: str | None = None
    is_rate_default: bool = False

    @property
    def full_speed_request(self) -> Path:
        """The file whose existence asks this client to send the rest of its batch at full speed."""
        return self.history.with_suffix(".full-speed")

    @property
    def history(self) -> Path:
        """Where its history is."""
        return Path(self.shared_dir) / HISTORY_DIR / f"client_{self.id + 1}.jsonl"

    @classmethod
    def from_env(cls, env: Mapping[str, str]) -> LoadConfig:
        """Read the environment.

        Raises: ConfigError naming the variable, what it got and what it takes.
        """
        number = int(_number(env, "ID", None, 0, MAX_NODES - 1, whole=True))
        session = env.get("SESSION") or str(number)
        if not is_session(session):
            raise ConfigError("SESSION", session, "1 to 64 letters, digits or _ . : -")
        text = env.get("TEXT") or "{seq}"
        if text_fault(text) is not None:
            raise ConfigError("TEXT", text, "one line of at most 16384 bytes; {seq} is replaced by the number of the message")
        timeout = _number(env, "TIMEOUT", 0.0, 0, 1e9)
        is_rate_default = has_default_rate(env)
        return cls(
            id=number,
            nodes=own_first(number, parse_peers("NODES", env.get("NODES", ""))),
            session=session,
            shared_dir=env.get("SHARED_DIR") or "/shared",
            messages=int(_number(env, "MESSAGES", 50, 0, MAX_SEQ // 2, whole=True)),
            rate=_number(env, "WATCH_RATE" if is_rate_default else "RATE", 0.0, 0, 1e9),
            in_flight=int(_number(env, "IN_FLIGHT", 1, 1, 1_000_000, whole=True)),
            text=text,
            timeout=timeout or None,
            cluster=env.get("CLUSTER") or None,
            is_rate_default=is_rate_default,
        )


def has_default_rate(env: Mapping[str, str]) -> bool:
    """Whether a client with this environment sends slowly only so that it can be watched. RATE is the user's own choice."""
    return bool(env.get("WATCH_RATE")) and not env.get("RATE")


def own_first(number: int, nodes: Mapping[NodeId, Address]) -> tuple[tuple[NodeId, Address], ...]:
    """The nodes in the order in which a client tries them: its own, then those after it.

    Its own node has the same number. Where there are more clients than nodes, they begin again with the first.
    """
    own = number if number in nodes else sorted(nodes)[number % len(nodes)]
    ring = sorted(nodes, key=lambda node: (node - own) % MAX_NODES)
    return tuple((node, nodes[node]) for node in ring)


def _number(
    env: Mapping[str, str], name: str, default: float | None, least: float, most: float, *, whole: bool = False
) -> float:
    text = env.get(name) or ("" if default is None else repr(default))
    try:
        value = int(text) if whole else float(text)
    except ValueError:
        value = math.nan
    if not least <= value <= most:
        raise ConfigError(name, env.get(name), f"a {'whole ' if whole else ''}number from {least:.16g} to {most:.16g}")
    return value
