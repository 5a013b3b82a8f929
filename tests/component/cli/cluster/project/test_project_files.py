"""Who owns the shared file, checked before anything starts; and a fresh start, which deletes nothing."""

import fcntl
import os
import re
import subprocess
import sys

import pytest

from node_runtime.disk.data_dir import LOCK_NAME
from node_runtime.disk.shared_file import REPLACED_MARKER
from node_runtime.protocol.config import OUTPUT_NAME, parse_peers
from node_runtime.protocol.layout import MARKER_DIR
from tests.support.cli import python
from tests.support.files import find_files
from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from tests.support.stopped_cluster import OUTPUT, has_run
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.docker.images.build_context import find_shared_name
from votesync_cli.cluster.project import journals, project_files, removal, services
from votesync_cli.cluster.project.state import Intent, ProjectState
from votesync_cli.commands.options import ClusterOptions
from votesync_cli.errors import CheckFailed, EnvironmentFault, UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.draft import draft_compose_file, warn_of_other_version
from votesync_cli.operations.remove import remove_cluster
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.views.timeline.building import save_page


@pytest.fixture
def project(tmp_path):
    return generated(tmp_path)


def diagnose(project, running=()):
    return diagnose_project(MemoryEngine(project, running), project)


def test_the_file_names_match_those_of_the_node():
    assert (services.OUTPUT_FILE, journals.LOCK) == (OUTPUT_NAME, LOCK_NAME)


def test_a_missing_or_empty_output_belongs_to_no_cluster(project):
    assert diagnose(project).state is ProjectState.NEW
    project.shared_dir.mkdir()
    (project.shared_dir / OUTPUT_NAME).write_bytes(b"")
    assert diagnose(project).state is ProjectState.NEW


@pytest.mark.parametrize("name", [OUTPUT_NAME, f"node_4/{OUTPUT_NAME}"])
def test_a_foreign_output_of_either_mode_is_rejected_with_both_solutions(project, name):
    (project.shared_dir / name).parent.mkdir(parents=True)
    (project.shared_dir / name).write_bytes(b"mine")
    with pytest.raises(CheckFailed) as caught:
        diagnose(project).require(Intent.START)
    assert str(project.shared_dir / name) in caught.value.message
    assert "votesync recover" in caught.value.hint
    assert "--fresh" in caught.value.hint


def test_a_cluster_continues_with_its_own_output(project):
    has_run(project)
    assert diagnose(project).state is ProjectState.STOPPED


@pytest.mark.parametrize("nodes", [2, 5])
def test_invariant_18_a_different_number_of_nodes_is_rejected(project, tmp_path, nodes):
    has_run(project)
    with pytest.raises(CheckFailed) as caught:
        diagnose(generated(tmp_path, nodes)).require(Intent.APPLY)
    assert "3 nodes" in caught.value.message
    assert "votesync up --nodes 3" in caught.value.hint


def test_without_journals_any_number_of_nodes_is_accepted(project, tmp_path):
    journals.record_member_count(project)
    other = generated(tmp_path, 5)
    assert diagnose(other).state is ProjectState.NEW
    has_run(other)
    assert diagnose(other).state is ProjectState.STOPPED


def draft(directory, nodes, *, from_defaults=False, **more):
    """What `up --nodes`, or `generate` if `from_defaults`, makes of the file in this directory."""
    common, file = GlobalOptions(project="demo", file=directory / "compose.yml"), directory / "compose.yml"
    made = draft_compose_file(common, ClusterOptions(nodes=nodes, **more), force=False, from_defaults=from_defaults)
    file.write_text(made.text)
    return made.project


def test_an_option_ends_what_an_earlier_up_asked_for_and_cannot_go_with_it(tmp_path):
    draft(tmp_path, 3, listen="0.0.0.0", insecure=True)
    assert draft(tmp_path, None, tls=True).is_secured
    assert not draft(tmp_path, None, insecure=True, listen="127.0.0.1", copies=True).is_secured
    assert not draft(tmp_path, None, node="python my_node.py").has_copies
    with pytest.raises(UsageError, match="contradict each other"):
        draft(tmp_path, None, tls=True, insecure=True)


def test_the_first_members_are_those_of_the_journals_whatever_the_file_said_meanwhile(tmp_path):
    three = draft(tmp_path, 3)
    has_run(three)
    hashes = [node.config_hash for node in three.nodes]
    assert [node.config_hash for node in draft(tmp_path, 5, from_defaults=True).nodes[:3]] == hashes, (
        "`generate` restarts nobody"
    )
    assert [node.config_hash for node in draft(tmp_path, 3).nodes] == hashes, "nor does going back"
    journals.record_member_count(draft(tmp_path, 5))
    (tmp_path / "compose.yml").unlink()
    assert [node.config_hash for node in draft(tmp_path, 4).nodes[:3]] == hashes, "even if the file is lost"


def test_a_client_that_is_added_later_knows_the_nodes_of_today_and_the_others_do_not_restart(tmp_path):
    three = draft(tmp_path, 3)
    has_run(three)
    five = draft(tmp_path, 5)
    assert sorted(parse_peers("NODES", five.service("client_5").environment["NODES"])) == [0, 1, 2, 3, 4]
    assert [five.service(client.name).config_hash for client in three.clients] == [each.config_hash for each in three.clients]


@pytest.mark.smoke
def test_a_minority_does_not_wait_for_a_majority_that_nobody_starts(tmp_path):
    five = draft(tmp_path, 5)
    has_run(five)
    two = draft(tmp_path, 2)
    refusal = diagnose(two)
    assert "2 are not enough" in refusal.explanation
    assert re.search("up --nodes 5.*, then .*up --nodes 2", refusal.next_step)
    assert not diagnose(two, five.nodes).prevents(Intent.WAIT)
    journals.record_member_count(two)
    assert "The cluster has 5 nodes" in diagnose(two).explanation  # the change was interrupted before it was complete
    assert not diagnose(draft(tmp_path, 3)).prevents(Intent.WAIT)


def test_without_journals_a_cluster_starts_with_any_number_of_nodes(tmp_path):
    journals.record_member_count(draft(tmp_path, 5))
    removal.clear_member_count(draft(tmp_path, 5))
    assert "first" not in draft(tmp_path, 2).settings


def start_fresh(project):
    removal.start_fresh(project, removal.plan_fresh_start(project))


def test_a_fresh_start_moves_everything_and_deletes_nothing(project, capsys):
    has_run(project)
    (project.shared_dir / "history").mkdir()
    (project.shared_dir / "history" / "client_1.jsonl").write_bytes(b"{}")
    before = sorted(path.read_bytes() for path in find_files(project.directory, "**/*") if path.is_file())
    start_fresh(project)
    (moved,) = re.findall(r"Moved shared_data/output.txt to (shared_data/output-\w+.txt)\.", capsys.readouterr().err)
    after = sorted(path.read_bytes() for path in project.directory.rglob("*") if path.is_file())
    assert after == before
    assert (project.directory / moved).read_bytes() == OUTPUT
    assert diagnose(project).state is diagnose(generated(project.directory, 5)).state is ProjectState.NEW


@pytest.mark.smoke
def test_a_fresh_start_that_cannot_move_everything_moves_nothing(project):
    has_run(project)
    moves = removal.plan_fresh_start(project)
    _, last_target = moves[-1]
    (last_target / "taken").mkdir(parents=True)
    with pytest.raises(EnvironmentFault, match="Cannot move"):
        removal.start_fresh(project, moves)
    assert all(source.exists() for source, _ in moves)


@pytest.mark.parametrize("name", ["src", "shared_data/notes.txt", "shared_data", ".votesync", ".votesync/../src", "."])
@pytest.mark.smoke
def test_nothing_but_the_data_of_the_cluster_is_moved_or_deleted(project, name):
    has_run(project)
    (project.directory / "src").mkdir()
    (project.shared_dir / "notes.txt").write_text("mine")
    path = project.directory / name
    with pytest.raises(CheckFailed, match="more than the cluster's data"):
        removal.delete_data(project, path)
    with pytest.raises(CheckFailed, match="more than the cluster's data"):
        removal.move_data(project, path, project.directory.parent / "moved")
    assert path.exists()


def test_a_fresh_start_with_fewer_nodes_leaves_nothing_of_the_others(tmp_path):
    has_run(generated(tmp_path, 5))
    copy = tmp_path / "shared_data" / "node_4" / OUTPUT_NAME
    copy.parent.mkdir()
    copy.write_bytes(b"a copy from before")
    start_fresh(generated(tmp_path, 3))
    assert list((tmp_path / ".votesync" / "data").iterdir()) == [], "a node that joins later starts with an empty journal"
    assert not copy.exists()


def test_the_journals_of_nodes_that_are_not_in_the_file_any_more_are_removed_too(tmp_path):
    has_run(generated(tmp_path, 5))
    assert len(removal.remove_journals(generated(tmp_path, 3))) == 5


@pytest.mark.smoke
def test_another_journal_may_take_the_place_of_a_retired_one_though_somebody_removed_the_marks(project):
    """Without a mark, the new node would take itself for a first member, and could not be invited."""
    removal.retire_journal(project, "node_2", 2)
    assert (project.shared_dir / MARKER_DIR / project.cluster / "node_2").read_bytes() == REPLACED_MARKER


def test_a_running_cluster_has_to_be_removed_before_a_fresh_start(project):
    has_run(project)
    refusal = diagnose(generated(project.directory, 5), project.nodes)
    assert re.search("run `votesync down.*`, then add --fresh", refusal.next_step)


@pytest.mark.smoke
def test_another_cluster_on_the_same_journals_is_reported(project):
    has_run(project)
    directory = project.nodes[1].data_dir
    (project.state_dir / "engine-first").write_text("local\n")
    with (directory / LOCK_NAME).open("wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # as a node does for as long as it runs
        with pytest.raises(CheckFailed, match=r"Another cluster \(first\) is using") as caught:
            diagnose(project, project.nodes[:1]).require(Intent.DISCARD)
        assert "votesync down -p first" in caught.value.hint
        with pytest.raises(CheckFailed, match="Another cluster"):
            remove_cluster(MemoryEngine(), project, volumes=True)
        assert diagnose(project, project.nodes).state is ProjectState.RUNNING
    assert diagnose(project).state is ProjectState.STOPPED


def test_a_fresh_start_without_files_is_silent(project):
    for node in project.nodes:
        node.data_dir.mkdir(parents=True, exist_ok=True)  # as `generate` makes them
    assert removal.plan_fresh_start(project) == []


def test_git_leaves_the_keys_and_journals_alone(tmp_path):
    def git(*words):
        return subprocess.run(["git", *words], cwd=tmp_path, check=True, capture_output=True, text=True).stdout

    git("init", "-q")
    state = tmp_path / ".votesync"
    (state / "tls").mkdir(parents=True)  # as released versions left it
    (state / "tls" / "key.pem").write_text("secret")
    git("add", "-A")
    assert "git rm -r -q --cached .votesync" in project_files.ensure_state_dir(state)
    assert project_files.ensure_state_dir(state) == "", "once is enough"
    git("rm", "-r", "-q", "--cached", ".votesync")
    git("add", "-A")
    assert git("status", "--short") == ""


def test_a_file_is_written_atomically(tmp_path):
    target = tmp_path / "deep" / "file"
    project_files.write_file(target, "one")
    project_files.write_file(target, "two")
    assert target.read_text() == "two"
    assert [path.name for path in target.parent.iterdir()] == ["file"]
    with pytest.raises(EnvironmentFault):
        project_files.write_file(target / "below a file", "three")


def test_a_lock_names_its_holder_and_is_released_with_it(tmp_path):
    code = (
        "import sys; from pathlib import Path; from votesync_cli.cluster.project.project_files import hold_lock\n"
        "with hold_lock(Path(sys.argv[1]), 0.0, ''): print('held', flush=True); sys.stdin.read()"
    )
    lock = tmp_path / "lock"
    with subprocess.Popen([sys.executable, "-c", code, str(lock)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"held\n"
        busy = pytest.raises(EnvironmentFault, match=rf"^Somebody is busy \(process {holder.pid}\)")
        with busy, project_files.hold_lock(lock, 0.0, "Somebody is busy"):
            pytest.fail("it is taken")
        holder.kill()
        holder.wait()
    with project_files.hold_lock(lock, 0.0, "Somebody is busy"):
        assert lock.read_text() == f"{os.getpid()}\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can leave a file that others cannot write")
def test_a_lock_file_that_sudo_left_to_root_can_be_locked(tmp_path):
    code = (
        "import fcntl, os, sys; from pathlib import Path; from votesync_cli.cluster.project.project_files import hold_lock\n"
        "os.chdir(sys.argv[1]); os.setuid(1234)\n"
        "with hold_lock(Path('lock'), 0.0, ''): print('held')"
    )
    tmp_path.chmod(0o755)
    (tmp_path / "lock").touch(0o644)
    assert python("-c", code, tmp_path).stdout == "held\n"


def test_the_last_engine_of_a_project_is_preferred_but_not_required(project, progress):
    selection.record_engine(project, "local")
    assert selection.select("auto", project).name == "local"
    selection.record_engine(project, None)
    assert selection.recorded_engine(project) is None
    assert selection.select("auto", project).name == "local"
    assert progress == [], "it is what one expects"
    with pytest.raises(UsageError, match="Unknown engine 'podman'"):
        selection.select("podman", project)


def test_an_edited_file_of_another_version_names_the_image_to_upgrade_to(tmp_path, capfd):
    common = GlobalOptions(file=tmp_path / "compose.yml", engine="local")
    draft = draft_compose_file(common, {}, force=False)
    current = find_shared_name(draft.project.image)
    for image, is_outdated in (current, False), ("votesync-node:0123456789ab", True), ("mine:1", False):
        common.file.write_text(draft.text.replace(current, image) + "# edited\n")
        warn_of_other_version(MemoryEngine(), draft_compose_file(common, {}, force=False).project)
        assert (f"replace each {image} in it with {current}" in capfd.readouterr().err) is is_outdated


def test_a_device_gets_a_page_and_is_never_replaced(tmp_path):
    link = tmp_path / "null"  # a mistake then replaces only this link
    link.symlink_to(os.devnull)
    save_page(link, ["text"])
    with pytest.raises(EnvironmentFault, match="which is a device"):
        project_files.write_file(link, "text")
    assert link.is_char_device()
