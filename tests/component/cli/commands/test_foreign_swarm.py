"""No command changes a swarm's cluster from a directory that has another cluster."""

import shutil

import pytest

from tests.support.cli import votesync
from tests.support.memory_engine import MemorySwarm
from tests.support.sketches import DATA, make_files, node_state
from votesync_cli.cluster.engines import selection

pytestmark = pytest.mark.smoke

RESTORE_RECORD = 'shared_data/history/recoveries.json=[{"generation": 1, "size": 0, "backup": "2027-01-01T03:00:00Z"}]'
ON_SWARM = "-p", "lab", "--engine", "swarm"
COMMANDS = ["up", "up --fresh", "down", "down -v", "kill 0", "stop all", "start all", "restart all", "pause 0", "replace 0"]
COMMANDS += ["recover --yes", "send text", "bench", "fault heal", "chaos", "access", "backup"]


@pytest.fixture
def swarm(monkeypatch):
    engine = MemorySwarm(has_journals=True, services=[node_state(0)])
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: engine)
    return engine


@pytest.fixture(scope="module")
def directories(tmp_path_factory):
    """Four directories, from which the user addresses the swarm's cluster with `-p lab`.

    - `lab` was restored from a backup, and has started that cluster.
    - `copy` is a plain copy of `lab`, so it has the same cluster.
    - `moved` was in the place of `lab` before the restore, so it has the cluster that the restore has replaced.
    - `trial` is a second restore of the backup, with journals of its own that no host has got.
    """
    top = tmp_path_factory.mktemp("projects")
    (top / "lab").mkdir()
    votesync(top / "lab", "generate", "--nodes", "3", *ON_SWARM)
    shutil.copytree(top / "lab", top / "moved")
    make_files(top / "lab", RESTORE_RECORD, ".votesync/engine-lab=swarm")
    make_files(top / "trial", RESTORE_RECORD, f"{DATA}/cluster_sync_1/state", ".votesync/last-engine-trial=swarm")
    shutil.copy(top / "lab/compose.yml", top / "trial")
    shutil.copytree(top / "lab", top / "copy")
    return top


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("trial", id="from a trial restore of the backup"),
        pytest.param("moved", id="from the directory that a restore has replaced"),
    ],
)
@pytest.mark.parametrize("command", COMMANDS)
def test_a_directory_with_another_cluster_is_refused(swarm, directories, name, command):
    """The name is not enough: a command that changes, saves or gives access to a cluster needs that cluster's directory."""
    error = votesync(directories / name, *command.split(), *ON_SWARM, code=3 if command == "chaos" else 1).stderr
    assert "The swarm has another cluster named lab" in error
    assert swarm.calls == []


@pytest.mark.parametrize(
    "name", [pytest.param("lab", id="from the directory that started it"), pytest.param("copy", id="from a copy of that")]
)
def test_the_original_and_a_plain_copy_of_it_operate_the_cluster(swarm, directories, name):
    votesync(directories / name, "kill", "0", *ON_SWARM)
    assert swarm.calls == ["kill cluster_sync_1"]


def test_a_copy_is_not_advised_to_repeat_its_command_with_the_originals_name(swarm, directories):
    advice = votesync(directories / "copy", "down", "-v", "--engine", "local", COMPOSE_PROJECT_NAME="copy").stderr
    assert "may be another directory's. See `votesync ps -p lab`" in advice
    assert "add -p" not in advice


def test_copies_of_erased_journals_are_not_called_the_nodes_data(swarm, tmp_path):
    make_files(tmp_path, f"{DATA}/cluster_sync_1/journal/00000001.log")
    assert "data was kept" not in votesync(tmp_path, "down", "-v", "--no-keep", *ON_SWARM).stdout


def test_ps_shows_the_other_cluster_with_a_warning(swarm, directories):
    done = votesync(directories / "trial", "ps", *ON_SWARM)
    assert "cluster_sync_1" in done.stdout
    assert "another cluster named lab" in done.stderr
