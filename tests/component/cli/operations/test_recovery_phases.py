"""A recovery first prepares new journals, and then installs them. It deletes nothing of the old cluster."""

import errno
import json
import os
import shutil

import pytest

from node_runtime.errors import DiskError, JournalError
from tests.support.cli import votesync
from tests.support.four_nodes import delete_journals, keep_only_copies, make_four_nodes
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.sketches import (
    DATA,
    become_ordinary_user,
    change_service,
    lock_data_dir,
    make_files,
    node_state,
    sketch_project,
)
from tests.support.stopped_cluster import OUTPUT, file_with, has_run
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project import recovery, uploads
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.errors import CheckFailed, EnvironmentFault
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.recovery import phases
from votesync_cli.operations.recovery.remains import convert_recovery_errors, read_remains

pytestmark = pytest.mark.smoke


@pytest.fixture
def lab(tmp_path):
    """Two nodes with TLS that have written three messages. The journal of the second one is lost."""
    votesync(tmp_path, "generate", "--nodes", "2", "--clients", "0", "--tls")
    project = read_project(GlobalOptions(file=tmp_path / "compose.yml"))
    has_run(project)
    delete_journals(project, 1)
    return project


def prepare(project, engine=None):
    engine = engine or MemoryEngine()
    return phases.prepare_recovery(engine, project, read_remains(engine, project, []))[0]


def install(project, plan, engine=None, **options):
    return phases.install_recovery(GlobalOptions(file=project.file), engine or MemoryEngine(), project, plan, **options)


def test_the_new_generation_can_vote_and_the_old_journal_is_kept(lab):
    plan = prepare(lab)
    recovered = install(lab, plan)
    assert recovery.recorded_generation(lab.state_dir) == 1
    assert read_remains(MemoryEngine(), recovered, []).quorum.able_to_vote == (0, 1)
    (old,) = phases.list_old_journal_dirs(lab, plan)
    assert (old / "cluster_sync_1/state").exists()
    assert not lab.paths.recovery.exists()


def test_the_old_services_are_removed(lab):
    engine = MemoryEngine(lab, lab.nodes)
    install(lab, prepare(lab), engine)
    assert engine.services == {}


def test_journals_for_a_swarm_wait_for_its_hosts_and_cannot_vote_here(lab):
    swarm = MemorySwarm()
    install(lab, prepare(lab, swarm), swarm)
    assert uploads.are_all_waiting(lab)
    assert uploads.find_local_journals(lab) == {}
    assert "discard " + lab.name in swarm.calls


def test_on_a_swarm_a_history_is_renamed_so_that_the_new_client_does_not_overwrite_it(lab):
    make_files(lab.shared_dir, "history/client_1.jsonl=")
    swarm = MemorySwarm()
    install(lab, prepare(lab, swarm), swarm)
    assert [path.name for path in lab.shared_dir.glob("history/*.jsonl")] == ["client_1.generation-0.jsonl"]


def test_what_an_interrupted_preparation_has_left_is_not_installed(lab):
    make_files(lab.paths.recovery, "cluster_sync_1/leftover", "history/leftover.jsonl")
    install(lab, prepare(lab))
    assert list(lab.directory.rglob("leftover*")) == []


def test_old_journals_that_stay_on_the_disk_of_the_data_are_named_there(lab):
    plan = prepare(lab)
    old = phases.old_generation_dir(lab, plan).name
    make_files(lab.directory, f".votesync/{old}/history/", f"{DATA}/{old}/cluster_sync_1/")
    assert phases.list_old_journal_dirs(lab, plan) == [lab.directory / DATA / old]


def test_the_acknowledgement_of_a_lost_message_is_retracted_and_the_original_history_is_kept(lab):
    fourth_ack = json.dumps({"event": "ok", "session": "writer", "seq": 4}) + "\n"
    make_files(lab.shared_dir, f"history/client_1.jsonl={fourth_ack}")
    plan = prepare(lab)
    install(lab, plan)
    assert plan.lost_acks == 1
    assert json.loads((lab.shared_dir / "history/client_1.jsonl").read_text())["event"] == "unknown"
    assert (phases.old_generation_dir(lab, plan) / "history/client_1.jsonl").read_text() == fourth_ack


@pytest.mark.parametrize(
    ("found", "afterwards", "moved_aside"),
    [
        pytest.param(file_with(1), OUTPUT, [], id="a file that is behind is completed"),
        pytest.param(file_with(4), file_with(4), [], id="a file that has got a later message stays"),
        pytest.param(OUTPUT + b"junk", OUTPUT, [OUTPUT + b"junk"], id="a file with appended junk is moved aside"),
        pytest.param(b"other", OUTPUT, [b"other"], id="another file is moved aside"),
    ],
)
def test_a_resumed_recovery_loses_no_byte_of_the_file_that_it_finds(lab, found, afterwards, moved_aside):
    plan = prepare(lab)
    lab.output.write_bytes(found)
    os.link(lab.output, lab.directory / "hard-link")
    install(lab, plan, is_resumed=True)
    assert lab.output.read_bytes() == afterwards
    assert [path.read_bytes() for path in lab.shared_dir.glob("output-*")] == moved_aside
    assert (lab.directory / "hard-link").read_bytes() == found


def test_a_recovery_that_was_not_interrupted_moves_a_longer_file_aside_and_overwrites_no_earlier_one(lab):
    plan = prepare(lab)
    lab.output.write_bytes(file_with(4))
    make_files(lab.shared_dir, f"output-{plan.stamp}.txt=earlier")
    install(lab, plan)
    assert lab.output.read_bytes() == OUTPUT
    assert {path.read_bytes() for path in lab.shared_dir.glob("output-*")} == {b"earlier", file_with(4)}


def test_a_recovery_that_0_10_0_has_prepared_is_installed(lab):
    plan = prepare(lab)
    os.renames(lab.paths.recovery / "cluster_sync_1", lab.paths.data / "recovered/cluster_sync_1")
    assert read_remains(MemoryEngine(), install(lab, plan, is_resumed=True), []).quorum.able_to_vote == (0, 1)


def test_a_compose_file_that_the_user_has_edited_stays(lab):
    edited = lab.file.read_text() + "x-mine: 1\n"
    lab.file.write_text(edited)
    install(lab, prepare(lab))
    assert lab.file.read_text() == edited


def test_each_old_key_is_renewed_once_even_after_an_interruption(lab):
    authority = authority_of(lab)
    plan = prepare(lab)
    authority.renew(0)
    renewed = authority.key_fingerprint(0)
    install(lab, plan, is_resumed=True)
    assert authority.key_fingerprint(0) == renewed
    assert authority.key_fingerprint(1) != plan.old_keys["cluster_sync_2"]


def test_a_journal_that_another_cluster_has_locked_is_not_replaced(lab):
    plan = prepare(lab)
    with lock_data_dir(lab.nodes[0].data_dir), pytest.raises(CheckFailed, match="Another cluster"):
        install(lab, plan)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_recovery_by_root_gives_the_journal_to_the_user_of_its_node(lab):
    project = change_service(lab, 0, user="1234")
    install(project, prepare(project))
    assert {path.stat().st_uid for path in lab.nodes[0].data_dir.rglob("*")} == {1234}


def test_a_damaged_plan_is_refused(tmp_path):
    make_files(tmp_path, ".votesync/recovery/plan.json=garbage")
    with pytest.raises(CheckFailed, match="Cannot read"):
        phases.read_plan(sketch_project(tmp_path))


def test_a_data_directory_that_links_to_the_whole_project_is_not_moved(tmp_path):
    make_files(tmp_path, f"{DATA}/cluster_sync_4>.")
    with pytest.raises(CheckFailed, match="more than the cluster's data"):
        phases.require_movable_journals(sketch_project(tmp_path))


def test_a_recovery_is_refused_before_it_begins_if_the_data_belongs_to_root():
    with become_ordinary_user(f"{DATA}/", of_root=[DATA]) as directory, pytest.raises(EnvironmentFault, match="Cannot move"):
        phases.require_movable_journals(sketch_project(directory))


def test_on_a_swarm_the_state_files_of_the_hosts_say_who_can_vote(tmp_path):
    class Hosts(MemorySwarm):
        def fetch_states(self, project, target):
            shutil.copytree(volumes, target, dirs_exist_ok=True)

    project = make_four_nodes(tmp_path / "lab")
    volumes = shutil.copytree(project.paths.data, tmp_path / "volumes")
    keep_only_copies(project)
    assert read_remains(Hosts(), project, [node_state(0)]).quorum.able_to_vote == (0, 1, 2, 3)


def test_a_journal_whose_host_is_off_is_not_called_gone(lab):
    remains = read_remains(MemorySwarm(), lab, [node_state(1, problem="Its host is off.")])
    assert remains.survivors[1].problem == "Its host is off"


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        pytest.param(JournalError("It is damaged."), CheckFailed, id="a journal is damaged"),
        pytest.param(DiskError("It is full.", "Free some."), EnvironmentFault, id="the disk is full"),
        pytest.param(OSError(errno.EIO, "broken", "state"), EnvironmentFault, id="the disk fails"),
    ],
)
def test_bad_data_fails_the_check_and_a_bad_disk_is_a_fault_of_the_environment(tmp_path, error, kind):
    with pytest.raises(kind), convert_recovery_errors(sketch_project(tmp_path)):
        raise error
