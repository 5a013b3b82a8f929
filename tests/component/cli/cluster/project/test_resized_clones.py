"""After any sequence of `up`, the compose file starts the cluster that it describes: with its data, and without (invariant 75).

The nodes are opened with the environment in the file, as Compose would start them. No process runs.
"""

import itertools
import os
import random
import shutil

import pytest
import yaml

from node_runtime.disk.storage import OsStorage
from node_runtime.errors import SharedFileError
from node_runtime.first_members import choose_first_members
from node_runtime.protocol.config import NodeConfig, parse_peers
from node_runtime.startup import open_node
from votesync_cli.cluster.project import journals
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file
from votesync_cli.operations.saving import write_compose_file


def read_environments(directory):
    """Return the environment of each node, by its id."""
    services = yaml.safe_load((directory / "compose.yml").read_text("utf-8"))["services"]
    return {int(each["environment"]["ID"]): each["environment"] for name, each in services.items() if "sync" in name}


def start_node(directory, environment):
    """Open a node on the files of a project, and return the first members of its cluster."""
    paths = {
        name: environment[name].replace("/shared", f"{directory}/shared_data")
        for name in ("SHARED_DIR", "MARKS_DIR")
        if name in environment
    }
    paths["DATA_DIR"] = f"{directory}/.votesync/data/cluster_sync_{int(environment['ID']) + 1}"
    config = choose_first_members(NodeConfig.from_env({**environment, **paths}))
    os.makedirs(config.shared_dir, exist_ok=True)
    core, journal, file = open_node(config, OsStorage(), lambda: 0)
    journal.close()
    file.close()
    assert core.state.identity.is_new == (config.node not in config.peers)
    return len(core.state.initial_members)


def compose_up(directory, chance):
    """Start the nodes in any order. Return with how many members they say that the cluster started."""
    environments = list(read_environments(directory).values())
    (count,) = {start_node(directory, environment) for environment in chance.sample(environments, len(environments))}
    return count


def votesync_up(directory, *, fresh=False, **options):
    """Do to the files what `up` does. Return with how many members the nodes say that the cluster started."""
    global_options = GlobalOptions(file=directory / "compose.yml", project="lab")
    draft = draft_compose_file(global_options, options, force=False, fresh=fresh)
    project = draft.project
    if fresh:
        remove_data(directory)
    write_compose_file(draft)
    journals.record_member_count(project)
    (count,) = {start_node(directory, node.environment) for node in project.nodes}
    for left in range(len(project.nodes), 6):
        shutil.rmtree(project.state_dir / f"data/cluster_sync_{left + 1}", ignore_errors=True)
        marker = directory / f"shared_data/.votesync/lab/node_{left}"
        marker.unlink(missing_ok=True)
    return count


def remove_data(directory):
    for name in "shared_data", ".votesync/data":
        shutil.rmtree(directory / name, ignore_errors=True)


def clone(directory, name="clone"):
    target = directory.with_name(name)
    target.mkdir()
    shutil.copy(directory / "compose.yml", target)
    return target


def edit_by_hand(directory):
    with (directory / "compose.yml").open("a") as file:
        file.write("# mine\n")


@pytest.fixture
def lab(tmp_path):
    (tmp_path / "lab").mkdir()
    return tmp_path / "lab"


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 12))])
def test_the_file_starts_its_cluster_after_any_sequence_of_up(lab, seed):
    chance = random.Random(seed)
    first = None
    for step in range(6):
        nodes = chance.randint(1, 5)
        fresh = chance.random() < 0.15
        first = nodes if fresh or first is None else first
        assert votesync_up(lab, nodes=nodes, fresh=fresh, copies=seed % 2 == 1) == first
        assert compose_up(lab, chance) == first

        copy = clone(lab, f"clone{step}")
        assert compose_up(copy, chance) == nodes
        assert compose_up(copy, chance) == nodes
        if chance.random() < 0.3:  # the work goes on in the clone
            lab, first = copy, nodes
        elif chance.random() < 0.2:
            remove_data(lab)
            first = compose_up(lab, chance)
            assert first == nodes


@pytest.mark.parametrize(("before", "after"), [(2, 3), (5, 2)])
def test_votesync_follows_a_resized_file_that_it_may_not_rewrite(lab, before, after):
    votesync_up(lab, nodes=before)
    votesync_up(lab, nodes=after)
    edit_by_hand(lab)
    assert votesync_up(lab) == before
    by_votesync = clone(lab, "by_votesync")
    assert votesync_up(by_votesync) == votesync_up(by_votesync) == compose_up(by_votesync, random.Random(0)) == after
    by_compose = clone(lab, "by_compose")
    assert compose_up(by_compose, random.Random(0)) == votesync_up(by_compose) == after
    assert votesync_up(lab, fresh=True) == votesync_up(lab) == after


def test_growing_changes_no_setting_of_the_running_nodes(lab):
    hashes = []
    for nodes in 2, 3, 5:
        votesync_up(lab, nodes=nodes)
        node = draft_compose_file(GlobalOptions(file=lab / "compose.yml", project="lab"), {}, force=False).project.nodes[0]
        assert list(parse_peers("PEERS", node.environment["PEERS"])) == [0, 1]
        hashes.append(node.config_hash)
    assert len(set(hashes)) == 1


@pytest.mark.parametrize("order", list(itertools.permutations(range(3))), ids=str)
@pytest.mark.parametrize("has_markers", [True, False])
def test_invariant_75_new_nodes_never_found_a_second_cluster_beside_an_old_node(lab, order, has_markers):
    """As after `git pull`: the file has grown from one node to three, and only the first has a journal."""
    votesync_up(lab, nodes=1)
    teacher = clone(lab)
    votesync_up(teacher)
    votesync_up(lab, nodes=3)
    if not has_markers:
        shutil.rmtree(teacher / "shared_data")
    counts = {}
    for node in order:
        try:
            counts[node] = start_node(teacher, read_environments(lab)[node])
        except SharedFileError:
            counts[node] = "refused"
    assert counts == ({0: 1, 1: 1, 2: 1} if has_markers or order[0] == 0 else {0: "refused", 1: 3, 2: 3})
