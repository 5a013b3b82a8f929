"""The survey of a project on a real disk, and what `start`, `down -v` and `recover` make of it."""

import json
import shutil
from dataclasses import replace

import pytest

from node_runtime.net.faults.store import save_faults
from tests.support.cli import votesync
from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from tests.support.sketches import DATA, become_ordinary_user, make_files, node_state, sketch_project
from tests.support.stopped_cluster import OUTPUT, file_with, has_run
from votesync_cli.chaos import inject
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.node_kinds import LINKED
from votesync_cli.cluster.project.recovery import RecoveryDir
from votesync_cli.cluster.project.spec import ClusterSpec
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.errors import CheckFailed
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.recovery import phases
from votesync_cli.operations.remove import remove_cluster
from votesync_cli.operations.restart import prepare_start
from votesync_cli.operations.survey import diagnose_project

FIRST = f"{DATA}/cluster_sync_1"


@pytest.fixture
def project(tmp_path):
    """Three nodes that have written three messages, and were removed."""
    votesync(tmp_path, "generate", "--nodes", "3", "--clients", "0", "--engine", "local")
    made = read_project(GlobalOptions(file=tmp_path / "compose.yml"))
    has_run(made)
    return made


@pytest.fixture
def stopped(project):
    engine = MemoryEngine(project, project.nodes)
    for node in project.nodes:
        engine.stop(project, node.name)
    engine.calls.clear()
    return engine


def state_of(project, engine=None, **options):
    return diagnose_project(engine or MemoryEngine(), project, **options).state


def run(project, *words, code=0):
    return votesync(project.directory, *words, "--engine", "local", code=code)


def change(engine, *names, **fields):
    for name in names:
        engine.services[name] = replace(engine.services[name], **fields)


# --- the survey ---


def test_invariant_28_a_lost_journal_is_reported(project):
    shutil.rmtree(project.nodes[2].data_dir)
    diagnosis = diagnose_project(MemoryEngine(), project)
    assert "journal of cluster_sync_3 is missing" in diagnosis.explanation
    assert diagnosis.prevents(Intent.WAIT)
    assert not diagnosis.prevents(Intent.APPLY), "`replace` needs the other nodes"
    shutil.rmtree(project.nodes[1].data_dir)
    assert state_of(project) is ProjectState.MAJORITY_LOST


@pytest.mark.smoke
def test_custom_nodes_do_not_start_on_the_data_of_votesync_s_nodes(project):
    custom = generated(project.directory, cluster=project.cluster, node="python my_node.py")
    assert state_of(custom) is ProjectState.OTHER_IMPLEMENTATION
    assert state_of(custom, MemoryEngine(custom, custom.services)) is ProjectState.STOPPED, "they may be built on votesync's"


def test_nodes_that_still_write_the_shared_file_after_a_switch_to_copies_are_reported(project):
    copies = generated(project.directory, cluster=project.cluster, copies=True)
    assert state_of(copies, MemoryEngine(project, project.nodes)) is ProjectState.OUTDATED


def test_the_faults_of_stopped_nodes_are_found_listed_and_healed(project, stopped):
    for node in project.nodes:
        assert state_of(project, stopped) is (ProjectState.FAULTS_STORED if node.id else ProjectState.STOPPED)
        save_faults(f"{node.data_dir}/faults", [{"kind": "hold", "from": [node.id]}], 0)
    assert state_of(project, stopped) is ProjectState.ELECTIONS_HELD
    assert state_of(project) is ProjectState.STOPPED, "new services start without them"
    assert [row["kind"] for row in inject.active_faults(stopped, project).rows] == ["hold"] * 3
    healed = inject.heal_nodes(stopped, project, ["hold"])
    assert (healed.page, healed.exit_code) == (("Healed hold.",), 0)
    assert state_of(project, stopped) is ProjectState.STOPPED


def test_a_stopped_node_keeps_a_fault_that_is_repeated_without_it(project, stopped):
    save_faults(f"{project.nodes[0].data_dir}/faults", [{"kind": "move", "from": [0]}], 0)
    requests = inject.add_identity("move", [{"op": "fault", "kind": "move", "from": [0]}], replaces=True)
    inject.send_to_all_nodes(stopped, project, requests)
    assert [row["kind"] for row in inject.active_faults(stopped, project).rows] == ["move"]


@pytest.mark.smoke
@pytest.mark.parametrize(
    ("nodes", "state"),
    [pytest.param(2, "other engine", id="its nodes still exist"), pytest.param(0, "new", id="its nodes are gone")],
)
def test_the_recorded_engine_hinders_another_one_only_if_it_has_services(tmp_path, monkeypatch, nodes, state):
    project = sketch_project(tmp_path)
    monkeypatch.setitem(selection.ENGINES, "local", lambda: MemoryEngine(project, project.nodes[:nodes]))
    selection.record_engine(project, "local")
    assert diagnose_project(MemoryEngine(), project).state.label == state


@pytest.mark.smoke
def test_up_updates_the_generation_only_in_a_compose_file_that_is_as_generated(tmp_path):
    text = render(ClusterSpec(cluster="lab", nodes=2, clients=0))
    for content, generation, step in (text, 0, "Start the nodes"), (text, 1, "updates it"), ("{}", 1, "Set GENERATION"):
        make_files(tmp_path, f"compose.yml={content}", f".votesync/generation={generation}")
        assert step in diagnose_project(MemoryEngine(), sketch_project(tmp_path)).next_step


@pytest.mark.smoke
@pytest.mark.parametrize(
    ("links", "state"),
    [
        pytest.param([], "other implementation", id="built-in nodes ran last"),
        pytest.param(
            [ServiceState("links", "links", 0, "exited")], "stopped", id="the user's nodes ran last, with their links"
        ),
    ],
)
def test_nodes_with_links_may_have_written_journals_like_the_built_in_ones(tmp_path, links, state):
    """The user's nodes may be built on votesync's, so only the service `links` shows which of the two ran last."""
    make_files(tmp_path, f"{FIRST}/state=VSST")
    observed = [*links, node_state(0, "exited")]
    assert diagnose_project(MemoryEngine(), sketch_project(tmp_path, 2, LINKED), observed=observed).state.label == state


@pytest.mark.smoke
def test_the_journals_of_another_user_are_not_judged():
    with become_ordinary_user(f"{FIRST}/state", f"{DATA}/cluster_sync_2/state", of_root=[FIRST]) as directory:
        assert diagnose_project(MemoryEngine(), sketch_project(directory), thorough=True).state.label == "stopped"


# --- start ---


def test_start_refuses_what_up_refuses(project, stopped):
    shutil.rmtree(project.state_dir / "data")
    with pytest.raises(CheckFailed, match="journals were taken away"):
        prepare_start(stopped, project, ["cluster_sync_1"], stopped.observe(project))


def test_start_recreates_outdated_nodes_unless_others_run_with_the_old_settings(project, stopped):
    change(stopped, *stopped.services, config_hash="old")
    assert prepare_start(stopped, project, ["cluster_sync_1"], stopped.observe(project)) == {"cluster_sync_1"}
    stopped.start(project, "cluster_sync_2")
    assert prepare_start(stopped, project, ["cluster_sync_3"], stopped.observe(project)) == set()
    change(stopped, "cluster_sync_3", is_misplaced=True)
    assert prepare_start(stopped, project, ["cluster_sync_3"], stopped.observe(project)) == {"cluster_sync_3"}
    assert [call for call in stopped.calls if call.startswith("create")] == ["create cluster_sync_1", "create cluster_sync_3"]


def test_a_restart_of_all_outdated_nodes_recreates_them(project):
    engine = MemoryEngine(project, project.nodes)
    names = list(engine.services)
    change(engine, *names, config_hash="old")
    assert prepare_start(engine, project, names[:2], engine.observe(project)) == set()
    assert prepare_start(engine, project, names, engine.observe(project)) == set(names)


def test_nodes_on_the_project_s_files_never_run_beside_misplaced_ones(project):
    engine = MemoryEngine(project, project.nodes)
    names = list(engine.services)
    change(engine, *names, is_misplaced=True)
    with pytest.raises(CheckFailed, match="moved, restored or deleted"):
        prepare_start(engine, project, names[:1], engine.observe(project))
    prepare_start(engine, project, names, engine.observe(project))
    assert [call.split()[0] for call in engine.calls if call.startswith(("stop", "create"))][:3] == ["stop"] * 3
    assert state_of(project, engine) is ProjectState.RUNNING


# --- down -v ---


@pytest.mark.smoke
def test_the_file_is_completed_before_the_journals_are_removed(project):
    project.output.write_bytes(file_with(1))
    remove_cluster(MemoryEngine(), project, volumes=True)
    assert [path.read_bytes() for path in project.shared_dir.glob("output*")] == [OUTPUT]
    assert not project.nodes[0].data_dir.exists()


@pytest.mark.parametrize("content", [b"", b"mine\n"])
@pytest.mark.smoke
def test_a_file_that_was_emptied_or_changed_stays_so_and_the_messages_are_kept(project, progress, content):
    project.output.write_bytes(content)
    remove_cluster(MemoryEngine(), project, volumes=True)
    (kept,) = project.shared_dir.glob("output-*")
    assert (project.output.read_bytes(), kept.read_bytes()) == (content, OUTPUT)
    assert kept.name in progress[-1]


# --- recover ---


def test_a_project_of_another_name_is_recovered_from_its_file_alone(project, tmp_path):
    shutil.copytree(project.shared_dir, tmp_path / "restored" / "shared_data")
    votesync(tmp_path / "restored", "recover", "--engine", "local")
    assert not (tmp_path / "restored" / "compose.yml").exists()
    votesync(tmp_path / "restored", "recover", "--yes", "--engine", "local")
    restored = read_project(GlobalOptions(file=tmp_path / "restored" / "compose.yml"))
    assert (restored.cluster, len(restored.nodes)) == (project.cluster, 3)
    assert state_of(restored, thorough=True) is ProjectState.STOPPED


@pytest.mark.parametrize(
    ("options", "content", "may_lose_acks"),
    [
        pytest.param([], OUTPUT, False, id="intact"),
        pytest.param([], file_with(5), False, id="ahead of the journal"),
        pytest.param([], b"", True, id="emptied"),
        pytest.param([], OUTPUT + b"junk" + OUTPUT, True, id="partly left out"),
        pytest.param([], OUTPUT.replace(b"writer", b"others"), True, id="changed"),
        pytest.param(["--copies"], OUTPUT, True, id="copies"),
    ],
)
def test_recover_warns_of_acknowledged_messages_unless_it_keeps_a_whole_shared_file(tmp_path, options, content, may_lose_acks):
    votesync(tmp_path, "generate", "--nodes", "3", "--clients", "0", "--engine", "local", *options)
    project = read_project(GlobalOptions(file=tmp_path / "compose.yml"))
    has_run(project)
    for node in project.nodes[:2]:
        shutil.rmtree(node.data_dir)
    project.output.write_bytes(content)
    said = run(project, "recover").stdout
    assert ("May be lost" in said, "No acknowledged message is lost" in said) == (may_lose_acks, not may_lose_acks)


def test_a_cluster_that_has_grown_keeps_its_initial_members_when_all_journals_are_lost(project):
    run(project, "generate", "--nodes", "4", "--clients", "0")
    shutil.rmtree(project.state_dir / "data")
    run(project, "recover", "--yes")
    assert read_project(GlobalOptions(file=project.file)).settings["first"] == 3


def interrupt_recovery(project, monkeypatch, step):
    """Move two journals away, and interrupt `recover` when it calls the function `step`."""

    def interrupt(*_):
        raise KeyboardInterrupt

    for node in project.nodes[:2]:
        node.data_dir.rename(project.directory / node.name)
    with monkeypatch.context() as patch:
        patch.setattr(phases, step, interrupt)
        run(project, "recover", "--yes", code=130)
    assert RecoveryDir(project).plan.exists()


def test_a_plan_that_has_changed_nothing_does_not_bind_when_the_journals_are_back(project, monkeypatch):
    interrupt_recovery(project, monkeypatch, "remove_cluster")
    assert "was interrupted" in run(project, "up", code=1).stderr
    for node in project.nodes[:2]:
        (project.directory / node.name).rename(node.data_dir)
    assert state_of(project) is ProjectState.STOPPED
    assert "still has a majority" in run(project, "recover", "--yes", code=1).stderr


@pytest.mark.parametrize("step", ["remove_cluster", "_install_journals"])
def test_messages_that_the_file_got_after_the_plan_are_recovered_too(project, monkeypatch, step):
    interrupt_recovery(project, monkeypatch, step)
    project.output.write_bytes(file_with(5))
    assert json.loads(run(project, "recover", "--yes", "--json").stdout)["size"] == len(file_with(5))
    assert project.output.read_bytes() == file_with(5)
    assert state_of(read_project(GlobalOptions(file=project.file)), thorough=True) is ProjectState.STOPPED


def test_a_file_of_the_other_mode_that_does_not_fit_is_moved_aside(project):
    for node in project.nodes[:2]:
        shutil.rmtree(node.data_dir)
    (project.shared_dir / "node_0").mkdir()
    (project.shared_dir / "node_0" / "output.txt").write_bytes(b"x" * len(OUTPUT) + b"junk" + OUTPUT)
    assert "Moved shared_data/node_0/output.txt" in run(project, "recover", "--yes").stderr
    assert state_of(read_project(GlobalOptions(file=project.file)), thorough=True) is ProjectState.STOPPED
