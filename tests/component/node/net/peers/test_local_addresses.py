"""A node of the local engine finds its peers in that engine's state file, and nowhere else."""

from contextlib import closing

import pytest

from node_runtime.net.peers.local_addresses import LocalAddresses
from tests.support.peers import Peer, free_addresses
from tests.support.waiting import eventually
from votesync_cli.cluster.engines.local.state import LocalState, ServiceRecord, save_state


def record_node(directory, recorded, assigned=None):
    """Write the state of a project whose node 1 was started at the address `recorded`, or does not exist."""
    state = LocalState(str(directory))
    if recorded is not None:
        state.ports["b"] = {6001: (assigned or recorded).port}
        state.records["b"] = ServiceRecord("b", "node", 1, "", {"CLUSTER_PORT": str(recorded.port)}, (), "", 0.0)
    directory.mkdir(exist_ok=True)
    save_state(directory, state)


@pytest.mark.parametrize("peer", ["stopped", "removed", "not recreated yet"])
async def test_invariant_122_neither_the_log_nor_the_environment_leads_a_local_node_to_the_original(tmp_path, peer):
    own, old, new = free_addresses(3).values()
    record_node(tmp_path, {"stopped": new, "removed": None, "not recreated yet": old}[peer], assigned=new)
    async with Peer(1, {1: old}), Peer(0, {0: own, 1: old}, local_engine_dir=str(tmp_path)) as copy:
        copy.transport.connect({1: old})
        await eventually(lambda: copy.links or copy.transport.links()[1].dials > 2)
        assert copy.links == []
        record_node(tmp_path, new)
        async with Peer(1, {0: own, 1: new}) as started:
            await eventually(lambda: started.transport.links()[0].inbound == 2)


def test_the_addresses_are_those_of_the_moved_directory_and_not_of_a_copy_in_its_place(tmp_path):
    first, later, of_copy = free_addresses(3).values()
    record_node(tmp_path / "lab", first)
    with closing(LocalAddresses(str(tmp_path / "lab"))) as addresses:
        record_node((tmp_path / "lab").rename(tmp_path / "moved"), later)
        record_node(tmp_path / "lab", of_copy)
        assert addresses.find_address(1) == later


@pytest.mark.parametrize(
    "content",
    [
        pytest.param(None, id="deleted"),
        pytest.param(b"", id="emptied"),
        pytest.param(b"[]", id="other JSON"),
        pytest.param(b'{"records": {"b": 1}}', id="an invalid record"),
        pytest.param(b"\xff", id="not UTF-8"),
    ],
)
def test_the_last_addresses_stay_while_the_file_is_unusable(tmp_path, content):
    address = free_addresses(1)[0]
    record_node(tmp_path, address)
    with closing(LocalAddresses(str(tmp_path))) as addresses:
        (tmp_path / "state.json").unlink()
        if content is not None:
            (tmp_path / "state.json").write_bytes(content)
        assert addresses.find_address(1) == address


async def test_a_node_that_cannot_read_the_file_at_its_start_says_so_and_still_finds_its_peers(tmp_path, capsys):
    addresses = free_addresses(2)
    async with Peer(1, addresses), Peer(0, addresses, local_engine_dir=str(tmp_path)) as one:
        await eventually(one.linked)
    assert "Do not run a copy of the project beside it." in capsys.readouterr().err
