"""Valid settings of a cluster, and valid project names."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.config import LoadConfig, NodeConfig
from votesync_cli.cluster.project.spec import (
    ClusterSpec,
    build_spec,
    client_service_name,
    node_service_name,
    project_name,
)
from votesync_cli.commands.options import ClusterOptions
from votesync_cli.errors import UsageError


def test_names_start_at_one_and_ids_at_zero():
    assert (node_service_name(0), client_service_name(4)) == ("cluster_sync_1", "client_5")


@given(st.integers(1, 64))
def test_every_node_accepts_its_generated_environment(nodes):
    spec = ClusterSpec(cluster="c", nodes=nodes)
    for node in range(nodes):
        config = NodeConfig.from_env(spec.node_environment(node))
        assert config.node == node
        assert len(config.peers) == nodes
        assert config.peers[node].port == config.peer_address.port == 6000 + node
        assert config.client_address.port == 5000 + node


@pytest.mark.parametrize(
    ("wrong", "option"),
    [
        ({"nodes": 0}, "--nodes"),
        ({"nodes": 65}, "--nodes"),
        ({"messages": -1}, "--messages"),
        ({"rate": -0.5}, "--rate"),
        ({"in_flight": 0}, "--in-flight"),
        ({"publish": 65_535}, "--publish"),
        ({"writer": "anybody"}, "--writer"),
        ({"round_window_ms": -1.0}, "--round-window"),
        ({"election_min_ms": 900.0}, "--election-max"),
        ({"heartbeat_ms": 300.0}, "--heartbeat"),
        ({"base_image": "two words"}, "--base-image"),
        ({"keep": "recent"}, "--keep recent requires"),
        ({"keep": "none"}, "--keep"),
        ({"checkpoint_bytes": 1023}, "CHECKPOINT_BYTES"),
        ({"base_image": ""}, "--base-image"),
    ],
)
def test_an_invalid_value_is_reported_with_its_option(wrong, option):
    with pytest.raises(UsageError) as caught:
        ClusterSpec(cluster="c", **wrong)
    assert caught.value.message.startswith(option)
    assert caught.value.exit_code == 2
    assert caught.value.hint


@pytest.mark.parametrize(
    ("wrong", "hint"),
    [
        ({"messages": 2**53}, "It must be a number from 0 to 4503599627370496."),
        ({"election_min_ms": 900.0}, "It must be more than --election-min (900)."),
        ({"heartbeat_ms": 300.0}, "It must be at most half of --election-min (400)."),
    ],
)
def test_limits_are_reported_with_option_names_and_all_digits(wrong, hint):
    with pytest.raises(UsageError) as caught:
        ClusterSpec(cluster="c", **wrong)
    assert caught.value.hint == hint


ALWAYS_STORED = {"cluster", "nodes", "clients", "messages", "in_flight", "writer", "base_image", "publish"}
ALWAYS_STORED |= {"round_window_ms", "election_min_ms", "election_max_ms", "heartbeat_ms"}


@pytest.mark.parametrize(
    ("shape", "secured", "published"),
    [
        ({}, False, None),
        ({"publish": 7000}, False, ("127.0.0.1", 7000)),
        ({"tls": True}, True, None),
        ({"listen": "127.0.0.2"}, False, ("127.0.0.2", 5000)),
        ({"listen": "0.0.0.0"}, True, ("0.0.0.0", 5000)),
        ({"listen": "10.0.0.7", "publish": 7000, "insecure": True}, False, ("10.0.0.7", 7000)),
    ],
)
def test_what_other_machines_reach_speaks_tls_unless_it_is_called_insecure(shape, secured, published):
    spec = ClusterSpec(cluster="c", **shape)
    assert (spec.is_secured, spec.published) == (secured, published)
    assert ("TLS_CERT" in spec.node_environment(0)) is ("CLIENT_TOKEN_FILE" in spec.client_environment(0)) is secured
    assert build_spec(spec.settings(), {}, cluster="c", image=spec.image, uid=spec.uid, gid=spec.gid) == spec


@pytest.mark.parametrize(
    "wrong", [{"listen": "everywhere"}, {"tls": True, "insecure": True}, {"tls": True, "node": "python my_node.py"}]
)
def test_doors_that_cannot_be_built_are_usage_errors(wrong):
    with pytest.raises(UsageError):
        ClusterSpec(cluster="c", **wrong)


def test_options_override_stored_settings_which_override_defaults():
    spec = build_spec({"nodes": 7, "messages": 9}, {"messages": 3, "rate": None}, cluster="c", image="i", uid=1, gid=2)
    assert (spec.nodes, spec.messages, spec.rate, spec.uid, spec.gid) == (7, 3, 0.0, 1, 2)
    again = build_spec(spec.settings(), {}, cluster="c", image="i", uid=1, gid=2)
    assert again == spec
    assert set(spec.settings()) == ALWAYS_STORED | {"rate"}, "what is not used is left out"
    other = build_spec(spec.settings(), {"node": "python my_node.py"}, cluster="c", image="i", uid=1, gid=2)
    assert set(other.settings()) == ALWAYS_STORED | {"rate", "node", "node_image", "node_dir"}


@pytest.mark.parametrize(
    ("stored", "asked", "pace"),
    [
        ({}, {}, "1"),
        ({}, {"nodes": 3}, "1"),
        ({}, {"messages": 1000}, "0"),
        ({}, {"in_flight": 8}, "0"),
        ({}, {"messages": 1000, "rate": 20.0}, "20"),
        ({"rate": 0.0}, {"nodes": 3}, "0"),  # a file of an earlier version
        ({"rate": 5.0}, {"messages": 1000}, "5"),
    ],
)
def test_a_cluster_of_which_nothing_is_asked_can_be_watched(stored, asked, pace):
    spec = build_spec(stored, asked, cluster="c", image="i", uid=1, gid=1)
    client = LoadConfig.from_env(spec.client_environment(0))
    assert (client.rate, client.is_rate_default) == (float(pace), pace == "1")
    assert not LoadConfig.from_env(spec.client_environment(0) | {"RATE": "1"}).is_rate_default
    again = build_spec(spec.settings(), {}, cluster="c", image="i", uid=1, gid=1)
    assert again == spec


@pytest.mark.parametrize(("name", "value"), [("writer", 7), ("nodes", "3"), ("listen", 0), ("rate", "fast")])
def test_an_option_of_the_wrong_type_is_named_instead_of_the_compose_file(name, value):
    with pytest.raises(UsageError, match=f"{name} cannot be {value!r}"):
        build_spec({}, {"rate": 0, "tls": None, name: value}, cluster="c", image="i", uid=1, gid=2)


def test_a_choice_may_have_capitals():
    spec = build_spec({"logs": "Text"}, {"writer": "WINNER"}, cluster="c", image="i", uid=1, gid=2)
    assert (spec.node_environment(0)["WRITER"], spec.client_environment(0)["LOGS"]) == ("winner", "text")


@pytest.mark.parametrize("name", ["writer", "keep", "logs", "node_protocol"])
@pytest.mark.parametrize("value", ["Txt", "", None, True])
def test_an_invalid_choice_is_quoted_with_its_option(name, value):
    with pytest.raises(UsageError, match=f"--{name.replace('_', '-')} cannot be {value!r}"):
        build_spec({name: value}, {}, cluster="c", image="i", uid=1, gid=2)


def test_damaged_settings_are_a_usage_error():
    with pytest.raises(UsageError, match="x-votesync"):
        build_spec({"nodes": "five"}, {}, cluster="c", image="i", uid=1, gid=2)


@pytest.mark.parametrize(
    ("flag", "variable", "directory", "name"),
    [
        ("a-b", "other", "dir", "a-b"),
        (None, "other", "dir", "other"),
        (None, None, "My Project (2)", "myproject2"),
        (None, None, "_-x", "x"),
        (None, None, "…", "votesync"),
        (None, "", "dir", "dir"),
    ],
)
def test_the_projects_name_follows_compose(flag, variable, directory, name):
    environment = {} if variable is None else {"COMPOSE_PROJECT_NAME": variable}
    assert project_name(flag, environment, directory) == name


@pytest.mark.parametrize("bad", ["Upper", "-x", "a b", "a.b", "ü"])
def test_a_name_that_compose_rejects_is_rejected(bad):
    with pytest.raises(UsageError, match="--project-name"):
        project_name(bad, {}, "dir")
    with pytest.raises(UsageError, match="COMPOSE_PROJECT_NAME"):
        project_name(None, {"COMPOSE_PROJECT_NAME": bad}, "dir")


def test_what_to_keep_reaches_the_node_and_outlasts_the_next_up():
    identity = {"cluster": "c", "image": "i", "uid": 1, "gid": 1}
    first = build_spec({}, ClusterOptions(copies=True, keep="recent", checkpoint_bytes=1024), **identity)
    config = NodeConfig.from_env(build_spec(first.settings(), {}, **identity).node_environment(0))
    assert (config.tunables.keep, config.tunables.checkpoint_bytes) == ("recent", 1024)
    assert not {"KEEP", "CHECKPOINT_BYTES"} & ClusterSpec(cluster="c").node_environment(0).keys()
    with pytest.raises(TypeError, match="kept"):
        ClusterOptions(kept="recent")
