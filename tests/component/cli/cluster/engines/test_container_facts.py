"""Paths in a container are resolved as the container resolves them."""

import pytest

from votesync_cli.cluster.engines.docker.container_facts import (
    parse_unanswered,
    read_container_facts,
    read_counters,
    resolve_in_root,
)


@pytest.mark.parametrize("link", ["/run/lock", "../run/lock", "../../../run/lock", "/again"])
def test_a_link_never_leads_out_of_the_root(tmp_path, link):
    (tmp_path / "run/lock").mkdir(parents=True)
    (tmp_path / "var").mkdir()
    (tmp_path / "again").symlink_to("/run/lock")
    (tmp_path / "var/lock").symlink_to(link)
    assert resolve_in_root(str(tmp_path), "/var/lock/lab") == f"{tmp_path}/run/lock/lab"


@pytest.mark.parametrize(
    ("config", "is_buffered"),
    [
        ({"Cmd": ["python3", "node.py"]}, True),
        ({"Entrypoint": ["sh", "-c"], "Cmd": ["sleep 1; python -m node"]}, True),
        ({"Cmd": ["./node.py"], "Env": ["PYTHONUNBUFFERED="]}, True),
        ({"Cmd": ["python3", "-u", "node.py"]}, False),
        ({"Cmd": ["python3", "node.py"], "Env": ["PYTHONUNBUFFERED=1"]}, False),
        ({"Cmd": ["python3", "node.py"], "Tty": True}, False),
        ({"Cmd": ["java", "Node"], "Entrypoint": None, "Env": None}, False),
    ],
)
def test_python_is_buffered_unless_that_is_turned_off(config, is_buffered):
    facts = read_container_facts({"Config": config, "Image": "sha256:1"}, replicas=1, network="n", network_ids=(), mounts=())
    assert facts.is_python_buffered == is_buffered


def test_a_loop_of_links_is_an_error(tmp_path):
    (tmp_path / "loop").symlink_to("/loop")
    with pytest.raises(OSError, match="symbolic links"):
        resolve_in_root(str(tmp_path), "/loop")


def test_the_counters_are_read_by_name_or_left_out(tmp_path):
    """The format is that of `snmp_seq_show_tcp_udp` in Linux's net/ipv4/proc.c."""
    path = tmp_path / "snmp"
    assert read_counters(path) is None
    text = "Tcp: MaxConn ActiveOpens PassiveOpens AttemptFails OutSegs\nTcp: -1 40 2 38 50\nUdp: NoPorts OutDatagrams\nUdp: 0 7"
    path.write_text(text, "ascii")
    assert read_counters(path)._asdict() == {"tried": 40, "failed": 38, "accepted": 2, "datagrams": 7, "segments": 50}
    for size in range(len(text)):
        path.write_text(text[:size], "ascii")
        assert read_counters(path) is None


def test_only_a_connection_that_is_being_opened_is_unanswered():
    table = "sl local remote st\n0: 0A00000A:9C40 0A01010A:1388 02\n1: 0A00000A:9C41 0A02020A:1388 01\n"
    assert list(parse_unanswered(table)) == ["10.1.1.10:5000"]
