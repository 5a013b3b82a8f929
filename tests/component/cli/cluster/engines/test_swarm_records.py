"""What the swarm engine reads from the swarm for a restored backup, and what it advises when a host fails."""

import hashlib
import json
import re
import shutil
import socket
import threading
from dataclasses import asdict, replace

import pytest

from node_runtime import tls
from tests.support.cli import votesync
from tests.support.memory_engine import MemorySwarm
from tests.support.projects import generated
from tests.support.sketches import make_files, node_state
from tests.support.stopped_cluster import OUTPUT, has_run
from tests.support.swarm_objects import Swarm
from votesync_cli.cluster.deploy.exits import explain_timeout
from votesync_cli.cluster.deploy.plan import effective_operations, plan
from votesync_cli.cluster.engines import cluster_id, selection
from votesync_cli.cluster.engines.context import open_engine, read_project
from votesync_cli.cluster.engines.docker.sdk_errors import DockerUnusable
from votesync_cli.cluster.engines.journal_facts import find_journal_place
from votesync_cli.cluster.engines.node_status import observe_nodes
from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.engines.swarm.connection import connect_supervisor
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.engine import SwarmEngine
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.engines.swarm.placement import place_services
from votesync_cli.cluster.engines.swarm.supervisors import local_directory, suggest_other_manager
from votesync_cli.cluster.project import journals, recovery, uploads
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.journal_place import Place
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.evidence.runs import recorder
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.remove import remove_cluster
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.operations.up.journal_move import move_journals
from votesync_cli.operations.up.planned_backend import refuse_outage


def describe(directory, nodes=3, **settings):
    directory.mkdir(exist_ok=True)
    return generated(directory, nodes, copies=True, listen="0.0.0.0", **settings)


@pytest.fixture
def swarm():
    return Swarm()


@pytest.fixture
def engine(swarm):
    return SwarmEngine(SwarmManager(swarm))


@pytest.fixture
def project(engine, tmp_path):
    """A project whose services exist, and whose nodes have journals."""
    project = describe(tmp_path / "first", clients=3)
    start(engine, project)
    return project


def start(engine, project):
    for node in project.nodes:
        engine.manager.add_marker(project, node.name)
    for service in project.services:
        engine.create(project, service)
    journals.record_member_count(project)


def stop(engine, project):
    engine.restore_records(project, takes_over=True)
    for service in project.services:
        engine.remove(project, service.name)


def back_up(project, nodes=3, **settings):
    backup = describe(project.directory.with_name("backup"), nodes, clients=3, **settings)
    shutil.copytree(project.state_dir / "tls", backup.state_dir / "tls")
    return backup


def get_changes(engine, project):
    return [(step.kind, step.service) for step in effective_operations(plan(project, engine.observe(project)))]


def test_only_settings_recreate_a_service_and_no_directory_or_user(engine, project):
    assert get_changes(engine, back_up(project, uid=1234, gid=1234)) == []
    changed = describe(project.directory.with_name("changed"), clients=3, round_window_ms=20.0)
    assert get_changes(engine, changed) == [("recreate", node.name) for node in project.nodes]


def test_a_swarm_is_found_by_name_and_keys_and_mentioned_if_only_one_fits(engine, project, tmp_path, progress):
    backup = back_up(project)
    progress.clear()
    assert engine.has_cluster(backup)
    assert not engine.has_cluster(describe(tmp_path / "unrelated", cluster="unrelated"))
    assert progress == []
    assert not engine.has_cluster(replace(backup, name="renamed"))
    assert not engine.has_cluster(describe(tmp_path / "namesake"))
    advice = "See `votesync ps -p demo --engine swarm`."
    assert progress == [f"note: The swarm has a cluster named demo, which may be another directory's. {advice}"] * 2


@pytest.mark.parametrize("is_down", [False, True])
def test_the_first_members_and_the_generation_are_read_from_the_swarm(engine, tmp_path, is_down):
    project = describe(tmp_path / "first", 4, first=3, generation=2)
    start(engine, project)
    if is_down:
        stop(engine, project)
    backup = back_up(project, 4)
    assert engine.restore_records(backup)
    assert (journals.initial_member_count(backup.state_dir), recovery.current_generation(backup)) == (3, 2)
    assert not engine.restore_records(backup)


@pytest.mark.parametrize("nodes", [2, 4])
def test_a_backup_with_another_number_of_nodes_is_refused(engine, project, nodes):
    with pytest.raises(CheckFailed, match="has 3 nodes") as caught:
        engine.restore_records(back_up(project, nodes))
    assert caught.value.hint == "Run `votesync up --nodes 3`."


@pytest.mark.parametrize("directory", ["clients", "readers"])
@pytest.mark.parametrize("is_whole_directory", [False, True])
def test_old_tokens_are_refused_and_new_ones_accepted(engine, project, directory, is_whole_directory):
    backup = back_up(project)
    if is_whole_directory:
        journals.record_member_count(backup)
    shutil.rmtree(project.state_dir / "tls" / directory)
    assert not engine.restore_records(project)
    stop(engine, project)
    start(engine, project)
    with pytest.raises(CheckFailed, match="tokens were replaced"):
        engine.restore_records(backup)


@pytest.mark.parametrize("is_down", [False, True])
def test_the_journals_of_a_namesake_are_taken_over_only_after_its_down(engine, project, tmp_path, is_down):
    if is_down:
        stop(engine, project)
    namesake = describe(tmp_path / "namesake", clients=3)
    with pytest.raises(EnvironmentFault, match="from another directory"):
        engine.prepare(namesake)
    stop(engine, namesake)
    assert not engine.restore_records(namesake)


def test_a_replaced_node_gets_only_a_key_that_the_swarm_confirms(engine, project):
    backup = back_up(project)
    engine.discard_remote_data(project, ["cluster_sync_3"])
    engine.remove(project, "cluster_sync_3")
    engine.manager.add_marker(project, "cluster_sync_3")
    engine.create(project, project.nodes[2])

    def recreate_and_compare(directory):
        before = [authority_of(directory).key_fingerprint(node) for node in range(3)]
        stop(engine, directory)
        start(engine, directory)
        return [authority_of(directory).key_fingerprint(node) == key for node, key in enumerate(before)]

    assert recreate_and_compare(project) == [True, True, True]
    assert recreate_and_compare(backup) == [True, True, False]
    assert recreate_and_compare(backup) == [True, True, True]


def test_no_marker_outlives_the_journals(swarm, engine, project):
    stop(engine, project)
    assert engine.manager.read_markers(labels.RECORD)
    engine.discard_remote_data(project)
    assert [name.split("_")[1] for name in swarm.objects["configs"]] == ["code"]


@pytest.mark.parametrize(
    ("drained", "commands"),
    [(["vm3"], "`votesync up --no-wait`, then `votesync replace 2`."), (["vm2", "vm3"], "`votesync recover`.")],
)
def test_up_refuses_at_once_while_the_host_of_a_node_is_drained(swarm, engine, project, drained, commands):
    for host in drained:
        swarm.hosts[host]["Availability"] = "drain"
    observed = engine.observe(project)
    with pytest.raises(EnvironmentFault, match=f"`docker node update --availability active {drained[0]}`") as caught:
        refuse_outage(plan(project, observed), observed)
    assert caught.value.hint.endswith(commands)


@pytest.mark.parametrize(
    ("down", "majority", "command"),
    [({"vm3"}, "A majority is left: 2 of 3", "replace 2"), ({"vm2", "vm3"}, "No majority is left: 1 of 3", "recover")],
)
def test_a_host_that_is_down_is_named_with_both_ways_to_continue(swarm, engine, project, down, majority, command):
    swarm.down = down
    observed = engine.observe(project)
    assert {each.host for each in observed if each.state == "unreachable"} == down
    node = observed[2]
    assert node.problem.startswith("its host vm3 is down")
    assert node.remedy.startswith(f"{majority} nodes. Bring the host back")
    assert node.remedy.endswith(f"`votesync {command}`.")
    assert get_changes(engine, project) == []
    refuse_outage(plan(project, observed), observed)  # `up` waits, since the host may be starting
    error = explain_timeout(engine, project, TimedOut("Timed out.", "Allow more time with --timeout."))
    assert "is down" in error.message
    assert error.hint.startswith(majority)


@pytest.mark.parametrize("is_placed_again", [False, True])
def test_the_client_of_a_removed_host_is_recreated_and_keeps_its_history(swarm, engine, project, is_placed_again):
    history = project.shared_dir / "history" / "client_3.jsonl"
    history.parent.mkdir(parents=True)
    history.write_text("copied before\n", "utf-8")
    del swarm.hosts["vm3"]
    if is_placed_again:
        place_services(engine.manager, engine.supervisors, project)
    assert get_changes(engine, project) == [("recreate", "cluster_sync_3"), ("recreate", "client_3")]
    engine.remove(project, "client_3")
    engine.create(project, project.service("client_3"))
    assert get_changes(engine, project) == [("recreate", "cluster_sync_3")]
    assert [(path == history, path.read_text("utf-8")) for path in history.parent.iterdir()] == [(False, "copied before\n")]


@pytest.mark.parametrize(("hosts", "nodes", "count"), [(3, 3, 0), (3, 5, 0), (1, 1, 0), (2, 2, 0), (2, 3, 2), (3, 4, 2)])
def test_a_host_whose_loss_would_leave_no_majority_is_named(swarm, engine, tmp_path, progress, hosts, nodes, count):
    swarm.hosts = dict(list(swarm.hosts.items())[:hosts])
    place_services(engine.manager, engine.supervisors, describe(tmp_path, nodes))
    warnings = [line.partition(",")[0] for line in progress if line.startswith("warning")]
    assert warnings == ([f"warning: vm1 has {count} of the {nodes} nodes"] if count else [])


def test_a_manager_that_is_off_is_no_reason_to_run_without_docker(tmp_path):
    (tmp_path / "demo").mkdir()
    votesync(tmp_path / "demo", "generate", "--engine", "swarm")
    (tmp_path / "demo" / ".votesync" / "engine-demo").write_text("swarm\n", "utf-8")
    error = votesync(tmp_path / "demo", "up", code=4, DOCKER_HOST=f"unix://{tmp_path}/off").stderr
    assert "local" not in error
    assert "another manager: `export DOCKER_HOST=ssh://HOST`" in error


def test_a_handshake_that_is_cut_off_is_no_reason_to_remove_the_cluster(tmp_path):
    keys = authority_of(describe(tmp_path)).operator_certificate()
    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=lambda: server.accept()[0].close()).start()
        connecting = connect_supervisor(*server.getsockname(), "node", tls.client_context(keys.ca, keys))
        with pytest.raises(EnvironmentFault, match="cannot be reached") as caught, connecting:
            pass
    assert "down" not in caught.value.hint


def test_the_suggested_manager_is_one_that_answers(tmp_path, monkeypatch):
    project = describe(tmp_path)
    monkeypatch.setenv("DOCKER_HOST", "ssh://you@vm1")
    with socket.socket() as off, socket.create_server(("127.0.0.1", 0)) as on:
        off.bind(("127.0.0.1", 0))
        worker = SwarmService("cluster_sync_1", "node", 0, "", "vm1", "127.0.0.1", on.getsockname()[1], "running")
        silent = replace(worker, port=off.getsockname()[1], is_on_manager=True)
        answering = replace(worker, address="localhost", is_on_manager=True)
        local_directory(project).mkdir(parents=True)
        (local_directory(project) / "services.json").write_text(
            json.dumps([*map(asdict, (worker, silent, answering))]), "utf-8"
        )
        hint = suggest_other_manager(project, DockerUnusable("It is off.", "Start it"))
    assert hint == "Start it, or use another manager: `export DOCKER_HOST=ssh://you@localhost`."


# --- giving up the hosts' data ---


def record_files(engine, project, files):
    """Leave what `down` records of each node's file. A node with None did not answer."""
    for node, data in zip(project.nodes, files, strict=True):
        fingerprint = "unread" if data is None else f"{len(data)} {hashlib.sha256(data).hexdigest()}"
        engine.manager.add_marker(project, node.name, labels.FILE, **{labels.FINGERPRINT: fingerprint})


@pytest.mark.parametrize(
    ("files", "copy"),
    [
        pytest.param([b"ab", b"ab", b"a"], "ab", id="down has copied the file"),
        pytest.param([b"ab", b"ab", None], "ab", id="one of three hosts was off"),
        pytest.param([b"ab"] * 3, "abc", id="the project has gone on with another engine"),
        pytest.param([b""] * 3, "", id="nobody has written"),
    ],
)
def test_a_complete_copy_allows_giving_up_the_volumes_after_down(engine, project, files, copy):
    stop(engine, project)
    record_files(engine, project, files)
    make_files(project.directory, f"shared_data/node_0/output.txt={copy}")
    engine.manager.teardown = lambda project: []
    remove_cluster(engine, project, volumes=True)
    assert not engine.has_remote_journals(project)


@pytest.mark.parametrize(
    "files",
    [
        pytest.param([b"ab", b"ab", b"abc"], id="one node has more"),
        pytest.param([b"xy"] * 3, id="the copy is another cluster's"),
        pytest.param([b"ab", None, None], id="two of three hosts were off"),
        pytest.param([None] * 3, id="down was run without the keys"),
    ],
)
def test_without_a_complete_copy_the_volumes_are_kept_after_down(engine, project, files):
    stop(engine, project)
    record_files(engine, project, files)
    make_files(project.directory, "shared_data/node_0/output.txt=ab")
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        remove_cluster(engine, project, volumes=True)
    assert engine.has_remote_journals(project)


def test_no_keep_gives_up_the_file_in_its_own_directory_wherever_that_moves_but_not_in_a_copy(engine, project, tmp_path):
    stop(engine, project)
    record_files(engine, project, [b"ab"] * 3)
    engine.release_remote_files(project, needs_copy=False)
    engine.check_discard(project)
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(describe(shutil.copytree(project.directory, tmp_path / "copy")))
    moved = describe(project.directory.rename(tmp_path / "moved"))
    engine.check_discard(moved)
    record_files(engine, moved, [b"abc"] * 3)  # another directory has continued the cluster
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(moved)


def test_a_copy_that_down_has_made_may_be_deleted_but_a_failed_one_does_not_count(engine, project):
    stop(engine, project)
    record_files(engine, project, [b"ab"] * 3)
    engine.release_remote_files(project, needs_copy=True)
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(project)
    make_files(project.directory, "shared_data/node_0/output.txt=ab")
    engine.release_remote_files(project, needs_copy=True)
    shutil.rmtree(project.shared_dir)
    engine.check_discard(project)


def test_a_fingerprint_holds_until_a_container_of_its_node_starts(swarm, engine, project):
    record_files(engine, project, [b""] * 3)
    swarm.task_state = "rejected"
    engine.check_discard(project)
    stop(engine, project)
    engine.check_discard(project)
    start(engine, project)
    swarm.task_state = "failed"
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(project)
    stop(engine, project)
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(project)


PORT_TAKEN = "failed", "starting container failed: address already in use"  # as Moby words every error of a start


def test_a_fingerprint_outlasts_a_start_whose_port_is_taken(swarm, engine, project):
    record_files(engine, project, [b""] * 3)
    engine.record_start(project, are_nodes_ready=False)
    swarm.task_state, swarm.task_error = PORT_TAKEN
    engine.check_discard(project)
    stop(engine, project)
    engine.check_discard(project)


@pytest.mark.parametrize("task", [PORT_TAKEN, ("rejected", "No such image")], ids=["port taken", "image removed"])
@pytest.mark.parametrize("is_first_start", [True, False])
def test_failed_tasks_do_not_hide_that_the_nodes_have_run(swarm, engine, project, task, is_first_start):
    project.paths.runs.mkdir()
    if not is_first_start:
        record_files(engine, project, [b""] * 3)
    engine.record_start(project, are_nodes_ready=True)
    swarm.task_state, swarm.task_error = task
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(project)
    stop(engine, project)
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(project)


def test_the_owner_is_warned_if_docker_has_removed_the_nodes(swarm, engine, project, progress):
    project.paths.runs.mkdir()
    record_files(engine, project, [b""] * 3)
    engine.record_start(project, are_nodes_ready=True)
    swarm.task_state = "failed"
    for node in project.nodes:
        engine.manager.remove(project, node.name)
    engine.check_discard(project)
    assert "the copy of the file here was not checked" in progress[-1]


def test_the_fingerprints_that_0_19_0_stored_with_the_label_of_the_project_outlive_the_services(swarm, engine, project):
    swarm.task_state = "failed"
    stop(engine, project)
    for config in swarm.configs({"label": [f"{labels.FILE}={project.name}"]}):
        config["Spec"]["Labels"][labels.PROJECT] = project.name
    assert swarm.configs(labels.swarm_filter(project))
    project.paths.runs.mkdir()
    swarm.networks = lambda filters: []
    swarm.inspect_swarm = lambda: {"Spec": {}}
    engine.teardown(project)
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(project)


def test_the_owner_learns_which_directory_has_erased_its_cluster(swarm, engine, project, monkeypatch, progress):
    selection.record_last_engine(project, "swarm")
    stop(engine, project)
    copy = back_up(project)
    selection.record_last_engine(copy, "swarm")
    engine.discard_remote_data(copy)
    swarm.close = lambda: None
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: engine)
    for directory, warnings in (copy, 0), (project, 1):
        with open_engine(GlobalOptions(engine="swarm"), directory):
            assert sum(f"erased from {copy.directory}, where `down -v` has saved" in line for line in progress) == warnings
    progress.clear()
    with open_engine(GlobalOptions(engine="swarm"), describe(copy.directory.rename(copy.directory.with_name("moved")))):
        assert not any("erased from" in line for line in progress)


def test_the_erasing_itself_refuses_while_no_node_answers(engine, project):
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.discard_remote_data(project)
    assert engine.has_remote_journals(project)


def test_a_cluster_that_never_formed_needs_no_copy(swarm, engine, project):
    engine.manager.remove_markers(project)
    label = swarm.hosts["vm1"]["Labels"]
    volumes = f"demo_client_1_{label['votesync.demo.client_1']}, demo_cluster_sync_1_{label['votesync.demo.cluster_sync_1']}"
    notes = engine.discard_remote_data(project)
    assert notes[0] == f"The old data of client_1, cluster_sync_1 stays on its host vm1, in the volumes {volumes}."
    assert len(notes) == 3


@pytest.mark.parametrize(
    ("files", "hosts"),
    [
        pytest.param([None] * 3, ["vm1", "vm2", "vm3"], id="down was run without the keys"),
        pytest.param([b"ab", None, None], ["vm2", "vm3"], id="two of three hosts were off"),
        pytest.param([b"ab", b"ab", b"abc"], ["vm3"], id="one node has more"),
        pytest.param([b"ab", b"ab", None], [], id="a majority was copied"),
    ],
)
def test_down_and_a_fresh_start_say_how_to_get_the_files_that_were_not_copied(engine, project, progress, files, hosts):
    stop(engine, project)
    record_files(engine, project, files)
    make_files(project.directory, "shared_data/node_0/output.txt=ab")
    engine.release_remote_files(project, needs_copy=True)
    assert re.findall(r"On (\w+): `docker run", "".join(progress)) == hosts
    progress.clear()
    shutil.rmtree(project.shared_dir)  # `up --fresh` moves the copies aside first
    engine.discard_remote_data(project)
    assert re.findall(r"On (\w+): `docker run", "".join(progress)) == hosts


def test_down_v_does_not_call_journals_gone_that_stay_in_their_volumes(swarm, engine, tmp_path, monkeypatch):
    options = "-p", "demo", "--engine", "swarm"
    votesync(tmp_path, "generate", "--nodes", "3", *options)
    project = read_project(GlobalOptions(file=tmp_path / "compose.yml", project="demo"))
    start(engine, project)
    stop(engine, project)
    record_files(engine, project, [b"ab"] * 3)
    make_files(tmp_path, "shared_data/node_0/output.txt=ab")
    swarm.close = lambda: None
    engine.manager.teardown = lambda project: []
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: engine)
    done = votesync(tmp_path, "down", "-v", *options)
    assert "stays on its host vm1" in done.stderr
    assert "gave up the journals. shared_data/node_0/output.txt was kept. No node will use the old journals:" in done.stdout


def test_a_start_has_succeeded_even_if_the_managers_cannot_record_it(swarm, engine, project, progress):
    def refuse(filters):
        raise ConnectionError

    swarm.configs = refuse
    engine.record_start(project, are_nodes_ready=True)
    assert progress[-1].startswith("warning: The cluster runs, but the swarm has not recorded its start.")


def test_a_clean_checkout_may_start_over_but_not_erase(engine, project, tmp_path):
    stop(engine, project)
    checkout = describe(tmp_path / "namesake")
    engine.check_discard(checkout, starts_over=True)
    with pytest.raises(CheckFailed, match="no confirmed copy"):
        engine.check_discard(checkout)


@pytest.mark.parametrize("is_running", [True, False])
def test_a_generation_that_a_directory_has_read_from_the_swarm_is_its_own_after_up(engine, tmp_path, progress, is_running):
    restored = describe(tmp_path / "restored", generation=1)
    start(engine, restored)
    if not is_running:
        stop(engine, restored)
    abandoned = back_up(restored)
    engine.restore_records(abandoned)
    abandoned = describe(abandoned.directory, generation=1)  # as `up` updates the compose file
    with pytest.raises(CheckFailed, match="in another directory"):
        engine.check_discard(abandoned, starts_over=True)
    if is_running:
        engine.record_start(abandoned, are_nodes_ready=True)
    else:
        start(engine, abandoned)
    engine.check_discard(abandoned, starts_over=True)
    assert sum("This directory has taken the cluster over" in line for line in progress) == 1


@pytest.mark.parametrize("has_heard", [True, False], ids=["after down -v", "after down"])
def test_an_abandoned_directory_is_sent_to_the_one_that_runs_the_cluster(swarm, engine, tmp_path, has_heard):
    restored = describe(tmp_path / "restored", generation=1, clients=3)
    start(engine, restored)
    abandoned = back_up(restored)
    if has_heard:
        engine.restore_records(abandoned)
    observed = [replace(each, state="running") for each in engine.observe(abandoned)]
    diagnosis = diagnose_project(engine, abandoned, observed=observed, statuses=())
    assert diagnosis.explanation == f"The cluster was restored or recovered, and is now run from {restored.directory}."
    assert diagnosis.next_step.startswith("Use that directory. Only if it is gone, take the cluster over with `votesync up")
    assert not engine.inspect_hosts(restored).is_later
    stop(engine, restored)
    with pytest.raises(CommandFailed, check=lambda error: error.hint.startswith(f"Start them in {restored.directory}")):
        observe_nodes(engine, abandoned)


def test_a_directory_that_up_would_refuse_is_not_advised_to_take_over(engine, tmp_path):
    restored = describe(tmp_path / "restored", generation=1, clients=3)
    start(engine, restored)
    engine.restore_records(trial := back_up(restored))
    cluster_id.mark_as_separate(trial, "7e57")
    assert diagnose_project(engine, trial, statuses=()).next_step == "Use that directory."


def test_a_moved_directory_keeps_its_generation(engine, tmp_path):
    start(engine, describe(tmp_path / "restored", generation=1))
    moved = describe((tmp_path / "restored").rename(tmp_path / "moved"), generation=1)
    engine.restore_records(moved)
    engine.check_discard(moved, starts_over=True)


@pytest.mark.parametrize("command", ["down -v", "up --fresh"])
def test_an_abandoned_directory_keeps_a_later_generation_that_it_has_heard_of(swarm, engine, tmp_path, monkeypatch, command):
    restored = describe(tmp_path / "restored", generation=1)
    start(engine, restored)
    stop(engine, restored)
    swarm.close = lambda: None
    monkeypatch.setitem(selection.ENGINES, "swarm", lambda: engine)
    options = "-p", "demo", "--engine", "swarm"
    votesync(tmp_path, "generate", "--nodes", "3", *options)
    make_files(tmp_path, ".votesync/generation=1")  # as `status` records it
    shutil.copytree(restored.paths.tls, tmp_path / ".votesync/tls", dirs_exist_ok=True)  # the backup had its keys
    error = votesync(tmp_path, *command.split(), *options, code=1).stderr
    assert "restored or recovered in another directory" in error
    assert f"which was started from {restored.directory}" in error


@pytest.mark.parametrize(
    ("down", "host", "warnings"),
    [pytest.param(set(), "vm2", 0, id="its host is up"), pytest.param({"vm2"}, "vm1", 1, id="its host is down")],
)
def test_a_restored_node_returns_to_its_host_or_up_names_access(swarm, engine, tmp_path, progress, down, host, warnings):
    original = describe(tmp_path / "original", 1, generation=4)
    swarm.down = {"vm1"}
    start(engine, original)
    stop(engine, original)
    engine.discard_remote_data(original)
    swarm.down = down
    restored = describe(tmp_path / "restored", 1, clients=0)
    make_files(restored.directory, ".votesync/data/cluster_sync_1/state")
    assert engine.inspect_hosts(restored).discarded_generation == 4
    engine.discard_remote_data(restored)  # as `up` does before it moves the journals
    place_services(engine.manager, engine.supervisors, restored)
    assert labels.host_of(restored, "cluster_sync_1", engine.manager.hosts()).name == host
    assert sum("`votesync access`" in line for line in progress) == warnings


# --- a change of the engine ---


@pytest.fixture
def local_project(tmp_path):
    """A project whose journals are on this machine."""
    project = describe(tmp_path / "first", clients=0)
    has_run(project)
    selection.record_last_engine(project, "local")
    return project


def read_journals(directory):
    files = (path for path in directory.glob("cluster_sync_*/**/*") if path.is_file())
    return {path.relative_to(directory): path.read_bytes() for path in files if path.name not in {"lock", "output.txt"}}


def test_journals_that_leave_for_a_swarm_cannot_vote_here_and_come_back_after_a_failure(engine, local_project):
    project = local_project
    before = read_journals(project.paths.data)
    staging = recovery.RecoveryDir(project)

    def fail_to_start():
        assert read_journals(staging.uploads) == before
        assert [path.read_bytes() for path in staging.uploads.glob("*/output.txt")] == [OUTPUT] * 3
        assert not project.paths.list_journal_owners()
        assert diagnose_project(engine, project).state is ProjectState.STOPPED
        selection.record_engine(project, "swarm")
        raise TimedOut("No host answers.", "Try again.")

    assert diagnose_project(engine, project).state is ProjectState.STOPPED
    with pytest.raises(TimedOut), move_journals(engine, project):
        fail_to_start()
    assert read_journals(project.paths.data) == before
    assert not staging.path.exists()
    assert selection.find_last_engine(project) == "local"


@pytest.mark.parametrize("uploaded", [1, 3], ids=["it was lost during the move", "it was lost after the move"])
def test_a_new_swarm_does_not_start_on_the_copies_of_a_lost_one(engine, local_project, uploaded):
    uploads.stage_journals(local_project)
    for node in local_project.nodes[:uploaded]:
        shutil.rmtree(recovery.RecoveryDir(local_project).uploads / node.name)
    assert diagnose_project(engine, local_project).state is ProjectState.CANNOT_MOVE


def test_a_node_without_its_journal_does_not_become_a_new_voter_on_a_swarm(engine, local_project):
    shutil.rmtree(local_project.nodes[1].data_dir)
    assert diagnose_project(engine, local_project).state is ProjectState.CANNOT_MOVE


def test_a_swarms_old_journals_do_not_take_the_place_of_later_ones_here(engine, local_project):
    start(engine, local_project)
    assert find_journal_place(local_project, engine) is Place.FOREIGN
    stop(engine, local_project)
    assert diagnose_project(engine, local_project).state is ProjectState.TWO_CLUSTERS
    selection.record_last_engine(local_project, "swarm")  # as 0.14.0 left a project that it had started on a swarm
    assert not diagnose_project(engine, local_project).prevents(Intent.WAIT)
    recovery.record_generation(local_project, 1)
    assert diagnose_project(engine, local_project).state is ProjectState.TWO_CLUSTERS


def test_a_copy_with_another_name_prefers_the_engine_of_the_original(local_project):
    copy = replace(local_project, name="staging")
    assert selection.find_last_engine(copy) == "local"
    selection.record_last_engine(copy, "docker")
    assert [selection.find_last_engine(each) for each in (local_project, copy)] == ["local", "docker"]


def test_only_the_keys_of_a_project_that_has_run_on_a_swarm_lead_there(tmp_path):
    project = describe(tmp_path)
    authority_of(project).node_certificate(0)
    assert selection.find_last_engine(project) is None
    authority_of(project).operator_certificate()
    assert selection.find_last_engine(project) == "swarm"


@pytest.mark.parametrize(
    ("last", "failed"), [("swarm", "local"), ("local", "swarm")], ids=["leaving a swarm", "moving to a swarm"]
)
def test_after_a_failed_start_the_swarm_is_asked_for_the_journals(local_project, last, failed):
    selection.record_last_engine(local_project, last)
    selection.record_engine(local_project, failed)
    selection.undo_engine_record(local_project)
    assert selection.recorded_engine(local_project) is None
    assert selection.find_last_engine(local_project) == "swarm"


def test_the_copy_of_a_swarm_that_runs_under_another_name_says_so(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--copies", "--engine", "local")
    (tmp_path / ".votesync/engine-other").write_text("swarm\n")
    (tmp_path / "shared_data/node_0").mkdir(exist_ok=True)
    (tmp_path / "shared_data/node_0/output.txt").write_bytes(OUTPUT)
    assert "For the cluster on the swarm, add -p other" in votesync(tmp_path, "file").stderr


def test_report_calls_the_copy_of_an_unreachable_swarm_stale(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--engine", "swarm", "-p", "lab")
    make_files(tmp_path, ".votesync/engine-lab=swarm", f"shared_data/node_0/output.txt={OUTPUT.decode()}")
    done = votesync(tmp_path, "report", "-p", "lab", "--html", "page.html", DOCKER_HOST=f"unix://{tmp_path}/off")
    assert "INCONCLUSIVE: this copy may be stale" in done.stdout
    assert "may be stale" in (tmp_path / "page.html").read_text()


@pytest.mark.smoke
def test_report_calls_the_copy_stale_also_when_it_reads_the_run_that_down_has_recorded(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--engine", "swarm", "-p", "lab")
    make_files(tmp_path, ".votesync/last-engine-lab=swarm", f"shared_data/node_0/output.txt={OUTPUT.decode()}")
    project = read_project(GlobalOptions(file=tmp_path / "compose.yml", project="lab"))
    recorder.ensure_open_run(project, "swarm")
    remove_cluster(MemorySwarm(has_journals=True, services=[node_state(0)]), project)
    done = votesync(tmp_path, "report", "-p", "lab", DOCKER_HOST=f"unix://{tmp_path}/off")
    assert "Reading its recorded run" in done.stderr
    assert "INCONCLUSIVE: this copy may be stale" in done.stdout


# --- the identity ---


def read_node_identities(swarm):
    containers = [service["Spec"]["TaskTemplate"]["ContainerSpec"] for service in swarm.objects["services"].values()]
    return {variable for container in containers for variable in container["Env"] if variable.startswith("CLUSTER_ID=")}


@pytest.mark.smoke
def test_an_ordinary_cluster_accepts_the_access_files_of_all_its_directories(swarm, engine, tmp_path):
    project = describe(tmp_path)
    cluster_id.record_cluster_id(project)
    start(engine, project)
    assert read_node_identities(swarm) == set()


@pytest.mark.smoke
def test_a_separate_cluster_keeps_its_identity_when_another_directory_starts_it(swarm, engine, tmp_path):
    trial = describe(tmp_path / "trial", clients=3)
    cluster_id.mark_as_separate(trial, "7e57")
    start(engine, trial)
    stop(engine, trial)
    settings_and_keys = back_up(trial)
    engine.restore_records(settings_and_keys)
    start(engine, settings_and_keys)
    assert read_node_identities(swarm) == {"CLUSTER_ID=7e57"}


@pytest.mark.smoke
def test_a_trial_does_not_take_the_original_for_its_own_although_it_has_the_keys(engine, project):
    trial = back_up(project)
    cluster_id.mark_as_separate(trial, "7e57")
    assert engine.inspect_hosts(trial).has_other_identity
    assert not engine.has_cluster(trial)


@pytest.mark.smoke
def test_a_separate_cluster_stays_its_directorys_after_another_one_has_started_it_without_the_identity(engine, project):
    cluster_id.mark_as_separate(project, "7e57")
    selection.record_last_engine(project, "swarm")
    assert find_journal_place(project, engine) is Place.HOSTS
    engine.restore_records(project)
    assert not cluster_id.is_separate(project)


def test_a_trial_that_has_not_started_differs_from_an_original_that_is_a_separate_cluster_itself(tmp_path):
    trial = describe(tmp_path)
    cluster_id.mark_as_separate(trial)
    assert cluster_id.is_other_identity(trial, "7e57")
