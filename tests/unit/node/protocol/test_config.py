"""The environment of a node: valid values, error messages for invalid ones, and the round trip."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.core.state import Timing
from node_runtime.errors import ConfigError
from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.config import TUNABLES, Address, NodeConfig, TlsFiles, Tunables, format_peers, parse_peers
from node_runtime.protocol.messages import ANY_JOURNAL, Invite, Member, Policy

PEERS = "0=cluster_sync_1:6000,1=cluster_sync_2:6001,2=[::1]:6002"
NUMBERS = {variable: tunable for variable, tunable in TUNABLES.items() if tunable.type in ("int", "float")}
LEAST = {"ID": "1", "PEERS": PEERS}


def test_the_assignments_variables_are_enough_and_the_ports_follow_the_id():
    config = NodeConfig.from_env(LEAST)
    assert (config.node, config.cluster, config.policy) == (1, "votesync", Policy.TURNS)
    assert (config.client_address, config.peer_address) == (Address("0.0.0.0", 5001), Address("0.0.0.0", 6001))
    assert (config.shared_dir, config.data_dir, config.faults_allowed, config.seed) == ("/shared", "/data", False, None)
    assert config.peers == {0: Address("cluster_sync_1", 6000), 1: Address("cluster_sync_2", 6001), 2: Address("::1", 6002)}
    assert config.tunables == Tunables()


@pytest.mark.parametrize(
    ("variable", "got"),
    [
        ("ID", ""),
        ("ID", "x"),
        ("ID", "-1"),
        ("ID", "64"),
        ("ID", "1.0"),
        ("ID", "٣"),
        ("ID", "9" * 30),
        ("PORT", "0"),
        ("PORT", "65536"),
        ("CLUSTER_PORT", "abc"),
        ("SEED", "-1"),
        ("FAULTS", "maybe"),
        ("WRITER", "both"),
        ("WRITER", ""),
        ("CLUSTER", "Upper"),
        ("CLUSTER", ""),
        ("CLUSTER", "a" * 64),
        ("CLUSTER", "-a"),
        ("SHARED_DIR", ""),
        ("DATA_DIR", "a\0b"),
        ("PEERS", "0=a:1,1=b:65536"),
        ("PEERS", "0=a:1,1=b:2,1=c:3"),
        ("PEERS", "0=a:1,1=b:2,3=c:3"),
        ("PEERS", "0=a b:1,1=b:2"),
        ("ROUND_WINDOW_MS", "nan"),
        ("ROUND_WINDOW_MS", "inf"),
        ("ROUND_WINDOW_MS", "-1"),
        ("ROUND_WINDOW_MS", ""),
        ("ROUNDS_IN_FLIGHT", "0"),
        ("ROUNDS_IN_FLIGHT", "65"),
        ("ROUNDS_IN_FLIGHT", "1.5"),
        ("QUEUE_MESSAGES", "15"),
        ("ELECTION_MAX_MS", "400"),
        ("HEARTBEAT_MS", "201"),
        ("SEGMENT_BYTES", "1"),
        ("CHECKPOINT_BYTES", "1023"),
        ("KEEP", "none"),
        ("KEEP", "recent"),
    ],
)
def test_an_invalid_value_is_reported_with_the_valid_ones(variable, got):
    with pytest.raises(ConfigError) as caught:
        NodeConfig.from_env({**LEAST, variable: got})
    assert caught.value.variable == variable
    assert variable in str(caught.value)
    assert "must be" in str(caught.value)
    assert caught.value.exit_code == 2


def test_a_missing_id_is_reported():
    with pytest.raises(ConfigError, match="ID=None: must be a whole number from 0 to 63"):
        NodeConfig.from_env({"PEERS": PEERS})


def test_invariant_75_peers_are_the_first_members_and_a_later_one_is_none_of_them():
    config = NodeConfig.from_env({"ID": "3", "PEERS": PEERS})
    assert (config.node, 3 in config.peers) == (3, False)


@st.composite
def configs(draw):
    count = draw(st.integers(1, 9))
    hosts = st.sampled_from(["cluster_sync_1", "10.0.0.7", "::1", "a-b.c"])
    peers = {node: Address(draw(hosts), draw(st.integers(1, 65535))) for node in range(count)}
    values = {"writer": draw(st.sampled_from(["turns", "winner"])), "logs": draw(st.sampled_from(["json", "text"]))}
    for tunable in NUMBERS.values():
        name, (least, most) = tunable.name, tunable.metadata["range"]
        if name in {"election_min_ms", "election_max_ms", "heartbeat_ms"}:
            continue
        whole = isinstance(getattr(Tunables(), name), int)
        values[name] = draw(st.integers(int(least), int(most)) if whole else st.floats(least, most))
    return NodeConfig(
        draw(st.integers(0, count - 1)),
        draw(st.sampled_from(["votesync", "a", "x_1-y"])),
        Address("0.0.0.0", 5000),
        Address("0.0.0.0", 6000),
        peers,
        "/shared",
        "/data dir",
        draw(st.booleans()),
        draw(st.none() | st.integers(0, 2**63)),
        Tunables(**values),
        draw(st.sampled_from([None, TlsFiles("/ca.pem", "/cert.pem", "/key.pem")])),
        draw(st.sampled_from([None, "/token"])),
    )


@given(configs())
def test_to_env_is_what_from_env_reads(config):
    assert NodeConfig.from_env(config.to_env()) == config


@given(configs())
def test_peers_survive_a_round_trip(config):
    assert parse_peers("PEERS", format_peers(config.peers)) == config.peers


def test_defaults_are_left_out_of_the_environment():
    assert set(NodeConfig.from_env(LEAST).to_env()) == {
        "ID",
        "CLUSTER",
        "BIND",
        "PORT",
        "CLUSTER_PORT",
        "PEERS",
        "SHARED_DIR",
        "DATA_DIR",
        "WRITER",
    }


@pytest.mark.parametrize("variable", sorted(NUMBERS))
def test_each_tunable_has_its_variable_and_its_bounds(variable):
    name, (least, most) = variable.lower(), TUNABLES[variable].metadata["range"]
    assert least <= getattr(Tunables(), name) <= most
    with pytest.raises(ConfigError, match=variable):
        NodeConfig.from_env({**LEAST, variable: str(most + 1)})


def test_an_empty_number_means_the_default_as_compose_files_write_it():
    config = NodeConfig.from_env({**LEAST, "PORT": "", "CLUSTER_PORT": "", "FAULTS": ""})
    assert (config.client_address.port, config.peer_address.port, config.faults_allowed) == (5001, 6001, False)


def test_tls_needs_all_of_its_three_files():
    with pytest.raises(ConfigError, match="TLS_KEY"):
        NodeConfig.from_env({**LEAST, "TLS_CA": "/ca.pem", "TLS_CERT": "/cert.pem"})


def test_each_cluster_has_its_own_tag():
    tags = {NodeConfig.from_env({**LEAST, "CLUSTER": name}).cluster_tag for name in ("a", "b", "ab")}
    assert len(tags) == 3
    assert {len(tag) for tag in tags} == {8}


def test_invariant_48_time_in_the_core_is_whole_ticks():
    timing = Timing.from_config(NodeConfig.from_env({**LEAST, "ROUND_WINDOW_MS": "0.25", "TURN_TIMEOUT_MS": "100"}))
    assert (timing.round_window, timing.turn_timeout, timing.election_min) == (250, 100_000, 400_000)
    assert all(isinstance(getattr(timing, name), int) for name in Timing.__dataclass_fields__)


def test_an_address_has_room_in_the_list_of_members():
    longest = "a" * 250 + ":6005"
    encode_frame(bytes(8), 0, Invite(1, (Member(0, ANY_JOURNAL, True, str(Address.parse(longest))),)))
    with pytest.raises(ValueError, match="at most 255 characters"):
        Address.parse("a" + longest)
