"""Whether a majority of the journals is left, and how they are replaced by a recovery or moved between engines."""

import contextlib
import errno
import io
import itertools
import json
import os
import shutil
from dataclasses import replace
from types import SimpleNamespace

import pytest

from node_runtime.errors import DiskError, JournalError
from node_runtime.net.faults.store import save_faults
from node_runtime.recovery.survivors import OldJournal, count_voters
from tests.support.backups import read_saved_file
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import (
    DATA,
    FILE,
    MARKERS,
    become_ordinary_user,
    change_service,
    client_state,
    list_files,
    lock_data_dir,
    make_files,
    name_paths,
    node_state,
    sketch_project,
    watch_syncs,
)
from tests.support.stopped_cluster import OUTPUT, file_with, has_run
from votesync_cli.cluster.engines import selection, swarm
from votesync_cli.cluster.engines.base import ContainerFacts, NodeStatus
from votesync_cli.cluster.project import journals, recovery, uploads
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.cluster.project.services import BUILT_IN, ComposeProject
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, UsageError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations import unwritten
from votesync_cli.operations.backup import creation
from votesync_cli.operations.backup.creation import create_backup
from votesync_cli.operations.recovery import phases
from votesync_cli.operations.recovery import remains as reading
from votesync_cli.operations.recovery.remains import find_compacted_bytes, read_remains
from votesync_cli.operations.remove import remove_cluster
from votesync_cli.operations.stale_copy import check_hosts_file
from votesync_cli.operations.survey import can_read_journals, diagnose_project, warn_of_unfit_journals
from votesync_cli.operations.unwritten import save_unwritten_messages
from votesync_cli.operations.up.journal_move import move_journals

pytestmark = pytest.mark.smoke

A, B, C, D = (f"{DATA}/cluster_sync_{number}" for number in (1, 2, 3, 4))
STATES = [f"{node}/state" for node in (A, B, C, D)]
UPLOADS = ".votesync/recovery/upload"
WAITING = [f"{UPLOADS}/cluster_sync_{number}/" for number in (1, 2, 3, 4)]
FROM_SWARM = ".votesync/last-engine-lab=swarm"
FROM_LOCAL = ".votesync/last-engine-lab=local"


def sketch_four(directory, **fields):
    project = sketch_project(directory, 4, **fields)
    return replace(
        project,
        services=tuple(replace(node, environment=node.environment | {"SEGMENT_BYTES": "65536"}) for node in project.nodes),
    )


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    directory = tmp_path_factory.mktemp("original")
    has_run(sketch_four(directory))
    return directory


@pytest.fixture
def lab(original, tmp_path):
    """Four nodes that have written three messages."""
    return sketch_four(shutil.copytree(original, tmp_path / "lab"))


def change_files(project, removed=(), added=()):
    for path in (project.directory / name for name in removed):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    make_files(project.directory, *added)


def make_swarm(*, has_journals=False, services=(), is_older=False):
    engine = MemoryEngine()
    engine.name, engine.capabilities, engine.services = "swarm", swarm.CAPABILITIES, dict(enumerate(services))
    engine.has_remote_journals = lambda _: has_journals
    engine.has_older_generation = lambda _: is_older
    return engine


def answer(node, connections=3, **fields):
    peers = {str(peer): {"connected": peer < connections} for peer in range(3)}
    return NodeStatus(f"cluster_sync_{node + 1}", node, "running", {"healthy": True, "peers": peers} | fields)


HELD = [answer(node, healthy=False, faults=[{"kind": "hold"}, {"kind": "cut"}]) for node in range(4)]
LONGER_COPY = f"shared_data/node_0/output.txt={file_with(4).decode()}"


@pytest.mark.parametrize(
    ("removed", "added", "options", "state"),
    [
        ([], [], {"thorough": True}, "stopped"),
        ([A], [], {}, "minority lost"),
        ([A, B], [], {}, "majority lost"),
        ([A, B, MARKERS], [], {}, "majority lost"),
        ([A, MARKERS], [], {}, "stopped"),
        ([DATA], [], {}, "file only"),
        ([DATA, "shared_data"], [], {"thorough": True}, "new"),
        ([DATA, FILE], [], {"thorough": True}, "backup needed"),
        ([DATA, "shared_data"], STATES[:2], {"thorough": True}, "majority lost"),
        ([], [f"{MARKERS}/node_0=replaced\n"], {"thorough": True}, "minority lost"),
        # Journals are read only if something looks wrong.
        ([], STATES[:2], {}, "stopped"),
        ([], STATES[:2], {"thorough": True}, "majority lost"),
        ([], [*STATES[:2], '.votesync/recovery/plan.json={"generation": 1}'], {}, "majority lost"),
        ([], STATES[:1], {"observed": [node_state(0, "exited", exit_code=1)]}, "minority lost"),
        ([], STATES[:1], {"observed": [node_state(0, "exited"), client_state(0, "exited", exit_code=1)]}, "stopped"),
        ([], [LONGER_COPY], {}, "journals older"),
        ([], [f"{FILE}={file_with(1).decode()}", f"shared_data/node_1/output.txt={OUTPUT.decode()}"], {}, "stopped"),
        ([], [LONGER_COPY], {"statuses": [answer(0)]}, "running"),
        # The journal of a running node may only look damaged.
        ([B], STATES[:1], {"observed": [node_state(0)]}, "minority lost"),
        ([B], STATES[:1], {"observed": [node_state(0, is_misplaced=True), client_state(0)]}, "majority lost"),
        ([B], STATES[:1], {"observed": [node_state(0)], "thorough": True}, "majority lost"),
        ([B], STATES[:1], {"statuses": [answer(0)], "thorough": True}, "minority lost"),
        ([A, B], [], {"statuses": [answer(3)]}, "majority lost"),
        ([], [], {"statuses": [answer(0, 2)]}, "running"),
        ([], [], {"statuses": [answer(0, 1)]}, "stopped"),
        ([], [], {"statuses": [answer(0, healthy=False)]}, "stopped"),
        ([], [], {"statuses": [answer(0, peers={"1": {"connected": True}, "2": {}})]}, "running"),
        ([], [], {"statuses": [answer(0, role="refusing")]}, "file refused"),
        ([], [], {"statuses": HELD}, "elections held"),
        ([], [], {"statuses": [*HELD[:3], answer(3, faults=[{"kind": "hold", "left_ms": 5}, {"kind": "cut"}])]}, "running"),
        ([], [], {"statuses": [*HELD[:3], answer(3, role="leader", faults=[{"kind": "hold"}])]}, "running"),
        ([], [], {"observed": [node_state(0, is_misplaced=True)]}, "misplaced"),
        ([], [], {"observed": [node_state(0, config_hash="old")]}, "outdated"),
        ([], [], {"observed": [node_state(0, "exited", config_hash="old")]}, "stopped"),
        ([], [], {"observed": [node_state(0, container_facts=ContainerFacts(replicas=2))]}, "outdated"),
        ([FILE], [f"{FILE}>missing.txt"], {}, "stopped"),
        ([FILE], [f"{FILE}>unmounted/output.txt"], {}, "link broken"),
        ([A], [f"{A}>unmounted"], {}, "link broken"),
        ([], [".votesync/generation=1"], {}, "old generation"),
        ([], [f"{A}/journal/1.base"], {}, "copies needed"),
    ],
)
def test_the_state_of_four_nodes(lab, removed, added, options, state):
    change_files(lab, removed, added)
    observed = [replace(each, config_hash=each.config_hash or lab.nodes[0].config_hash) for each in options.get("observed", ())]
    engine = MemoryEngine()
    assert diagnose_project(engine, lab, **{"statuses": ()} | options | {"observed": observed}).state.label == state
    assert engine.calls == []


@pytest.mark.parametrize(
    ("kinds", "end", "state"),
    [
        (["hold", "move"], {}, "elections held"),
        (["move"], {}, "faults stored"),
        (["hold"], {"for_ms": 10**12}, "faults stored"),
    ],
)
def test_the_faults_of_a_stopped_node_count(lab, kinds, end, state):
    save_faults(f"{lab.directory / D}/faults", [{"kind": kind, "from": [3]} | end for kind in kinds], 0)
    assert diagnose_project(MemoryEngine(), lab, observed=[node_state(3, "exited")], statuses=HELD[:3]).state.label == state


def test_links_to_other_places_at_every_level_change_nothing(lab, tmp_path):
    for number, part in enumerate([FILE, "shared_data/.votesync", "shared_data", f"{B}/journal", B, DATA, ".votesync"]):
        path = lab.directory / part
        path.symlink_to(path.rename(tmp_path / f"disk{number}"))
    assert diagnose_project(MemoryEngine(), lab, thorough=True).state.label == "stopped"


def test_nodes_of_the_user_s_do_not_continue_the_journals(lab):
    custom = sketch_project(lab.directory, 4, EDITED)
    assert diagnose_project(MemoryEngine(), custom).state.label == "other implementation"
    assert diagnose_project(MemoryEngine(custom, custom.nodes), custom).state.label == "stopped"
    assert not can_read_journals(MemoryEngine(), custom)
    assert not can_read_journals(MemoryEngine(), change_service(lab, 0, volumes=()))
    assert not can_read_journals(make_swarm(), lab)


@pytest.mark.parametrize(
    ("nodes", "removed", "added", "programs", "warning"),
    [
        (4, [], [], {"votesync", "compose"}, ""),
        (3, [], [], {"votesync"}, "cannot change its members"),
        (2, [], [], set(), "2 are not enough"),
        (2, [DATA, "shared_data"], [], {"votesync", "compose"}, ""),
        (2, [], [".votesync/engine-lab=swarm"], {"votesync"}, ""),
    ],
)
def test_which_programs_can_continue_the_journals_of_four_nodes(lab, capsys, nodes, removed, added, programs, warning):
    change_files(lab, removed, added)
    assert warn_of_unfit_journals(sketch_project(lab.directory, nodes, settings={"first": 4})) == programs
    assert warning in capsys.readouterr().err


@pytest.mark.parametrize(
    ("removed", "added", "hosts", "state"),
    [
        ([], [], {}, "stopped"),
        ([A], [], {}, "cannot move"),
        ([], STATES[:1], {}, "cannot move"),
        (STATES, [], {}, "cannot move"),
        (STATES, WAITING, {}, "stopped"),
        ([DATA], [], {}, "file only"),
        ([DATA], [], {"has_journals": True}, "new"),
        ([DATA, "shared_data"], STATES, {"has_journals": True}, "stopped"),
        ([DATA, "shared_data"], STATES, {}, "cannot move"),
        ([DATA, "shared_data"], [f"{A}/journal/1"], {}, "stopped"),
        ([], [FROM_LOCAL, ".votesync/swarm/"], {"has_journals": True}, "two clusters"),
        ([], [FROM_SWARM], {"has_journals": True}, "two clusters"),
        ([], [FROM_SWARM, ".votesync/swarm/"], {"has_journals": True}, "stopped"),
        (STATES, [], {"has_journals": True}, "stopped"),
        (STATES, [], {"has_journals": True, "is_older": True}, "two clusters"),
        ([DATA, FILE], [], {"has_journals": True, "is_older": True}, "new"),
        ([], [FROM_SWARM], {"services": [client_state(0)]}, "in use"),
        ([], [".votesync/engine-lab=swarm"], {"services": [client_state(0)]}, "stopped"),
        ([], [".votesync/engine-lab=swarm"], {"services": [client_state(0)], "is_older": True}, "in use"),
        (STATES, [], {"services": [client_state(0)], "is_older": True}, "stopped"),
    ],
)
def test_the_state_for_a_start_on_a_swarm(lab, removed, added, hosts, state):
    change_files(lab, removed, added)
    engine = make_swarm(**hosts)
    diagnosis = diagnose_project(engine, lab)
    assert (diagnosis.state.label, engine.calls) == (state, [])
    assert ("only copies" in diagnosis.explanation) == (state == "cannot move" and removed == STATES)
    if state == "two clusters":
        assert f"up --engine {'local' if FROM_LOCAL in added else 'docker'}" in diagnosis.next_step


@pytest.mark.parametrize(
    ("removed", "added", "on_hosts", "state"),
    [
        (STATES, [FROM_SWARM], True, "journals on hosts"),
        (STATES, [FROM_SWARM], None, "journals on hosts"),
        (STATES, [FROM_SWARM], False, "cannot move"),
        ([DATA], [FROM_SWARM], None, "file only"),
        ([DATA], [FROM_LOCAL], True, "file only"),
        ([], [FROM_SWARM], True, "stopped"),
        ([], [FROM_SWARM, ".votesync/swarm/"], True, "journals on hosts"),
        ([], [FROM_SWARM, ".votesync/swarm/"], False, "stopped"),
        (STATES, [FROM_SWARM, *WAITING], True, "stopped"),
    ],
)
def test_the_state_for_a_start_here_after_a_swarm(lab, monkeypatch, removed, added, on_hosts, state):
    monkeypatch.setattr(selection, "has_journals_on_engine", lambda *_: on_hosts)
    change_files(lab, removed, added)
    assert diagnose_project(MemoryEngine(), lab).state.label == state


def test_the_journal_of_a_member_that_has_left_the_file_still_votes(lab):
    change_files(lab, [A, FILE], [f"{DATA}/cluster_sync_old/"])
    engine = MemoryEngine()
    remains = read_remains(
        engine, replace(lab, services=lab.nodes[:3]), [node_state(node, problem="It is off.") for node in (0, 1)]
    )
    assert (remains.quorum.able_to_vote, remains.has_messages, engine.calls) == ((1, 2, 3), True, ["fetch lab"])
    assert ([each.problem for each in remains.survivors], find_compacted_bytes(lab)) == (["It is off", "", "", ""], 0)
    assert read_remains(engine, lab, []).survivors[0].problem == "its journal is gone"


@pytest.mark.parametrize(
    ("fields", "reason"), [({"volumes": ()}, "has no data directory"), ({"environment": {"ID": "x"}}, "ID")]
)
def test_journals_that_cannot_be_found_are_reported(tmp_path, capsys, fields, reason):
    project = change_service(sketch_project(tmp_path), 1, **fields)
    with pytest.raises(UsageError, match=reason):
        read_remains(MemoryEngine(), project, [])
    save_unwritten_messages(MemoryEngine(), project)
    assert "may have had messages that the file lacks" in capsys.readouterr().err


@pytest.mark.parametrize(("content", "said"), [(OUTPUT, []), (OUTPUT[:-5], ["Added 5 bytes"])], ids=["whole", "behind"])
def test_the_file_is_completed_but_no_backup_that_shares_it(lab, tmp_path, progress, content, said):
    lab.output.write_bytes(content)
    os.link(lab.output, tmp_path / "backup")
    make_files(lab.shared_dir, "node_0/output.txt=")
    save_unwritten_messages(MemoryEngine(), lab)
    assert (lab.output.read_bytes(), (tmp_path / "backup").read_bytes()) == (OUTPUT, content)
    assert [line.partition(" to ")[0] for line in progress] == said


@pytest.mark.parametrize(
    ("ends", "statuses", "state"),
    [([5, 9], [], "backup needed"), ([4, 9], [], "copies needed"), ([5, 9], [answer(0)], "copies needed")],
)
def test_a_file_of_four_bytes_has_to_reach_the_least_compacted_journal(tmp_path, monkeypatch, ends, statuses, state):
    bases = [SimpleNamespace(base=SimpleNamespace(round=SimpleNamespace(end=end))) for end in ends]
    monkeypatch.setattr(OldJournal, "load_checkpoints", lambda journal: bases[journal.owner.node])
    make_files(tmp_path, FILE, f"{A}/journal/1.base", f"{B}/journal/1.base")
    assert diagnose_project(MemoryEngine(), sketch_project(tmp_path), statuses=statuses).state.label == state


@pytest.mark.parametrize(
    ("service", "role", "state"),
    [
        (node_state(0), "leader", "running"),
        (node_state(0), "refusing", "file in use"),
        (node_state(0, "exited"), "", "file in use"),
        (client_state(0), "", "file in use"),
    ],
)
def test_a_lock_on_the_file_is_another_cluster_s_unless_that_node_writes(tmp_path, monkeypatch, service, role, state):
    monkeypatch.setattr(journals, "has_other_writer", lambda _, __, nodes: 0 not in nodes)
    project = sketch_project(tmp_path)
    observed = [replace(service, config_hash=project.nodes[0].config_hash)]
    assert diagnose_project(MemoryEngine(), project, observed=observed, statuses=[answer(0, role=role)]).state.label == state


@pytest.mark.parametrize(
    ("service", "is_newer"), [(node_state(0), False), (node_state(1), True), (node_state(0, "exited"), True)]
)
def test_the_journal_of_a_running_node_may_only_look_newer(tmp_path, monkeypatch, service, is_newer):
    monkeypatch.setattr(reading, "find_newer_data", lambda survivors, *_, **__: survivors[0].journal.directory)
    make_files(tmp_path, FILE, "shared_data/node_0/output.txt=")
    remains = read_remains(MemoryEngine(), sketch_project(tmp_path), [service])
    assert (bool(remains.newer), remains.has_messages) == (is_newer, True)


@pytest.mark.parametrize("is_remote", [False, True])
def test_journals_that_the_caller_has_read_are_all_judged(lab, is_remote):
    change_files(lab, [], STATES[:1])
    engine = make_swarm(services=[client_state(0)]) if is_remote else MemoryEngine()
    assert diagnose_project(engine, lab, remains=read_remains(engine, lab, [])).state.label == "minority lost"


@pytest.mark.parametrize(("removed", "state"), [([], "stopped"), ([A], "minority lost")])
def test_a_node_that_has_yet_to_join_has_lost_no_journal(lab, removed, state):
    change_files(lab, removed)
    fifth = sketch_project(lab.directory, 5).nodes[4]
    project = replace(lab, services=(*lab.nodes, fifth), settings={"first": 4})
    assert diagnose_project(MemoryEngine(), project, thorough=True).state.label == state


@pytest.mark.parametrize(
    ("make_engine", "removed", "added", "state"),
    [
        (MemoryEngine, STATES, [FROM_SWARM, *WAITING], "majority lost"),
        (make_swarm, STATES, [], "cannot move"),
        (make_swarm, [DATA], [], "file only"),
    ],
)
def test_the_state_for_a_recovery_without_services(lab, monkeypatch, make_engine, removed, added, state):
    monkeypatch.setattr(selection, "has_journals_on_engine", lambda *_: False)
    change_files(lab, removed, added)
    assert diagnose_project(make_engine(), lab, remains=read_remains(make_engine(), lab, [])).state.label == state


@pytest.mark.parametrize("make_engine", [MemoryEngine, make_swarm])
@pytest.mark.parametrize(
    ("kind", "files", "state"),
    [
        (BUILT_IN, [], "new"),
        (EDITED, [f"{A}/state", f"{A}/journal/1.base"], "stopped"),
        (BUILT_IN, [f"{A}/state", ".votesync/recovery/plan.json"], "recovery unfinished"),
        (BUILT_IN, [f"{A}/state", "shared_data>unmounted"], "link broken"),
        (
            BUILT_IN,
            [f"{A}/state", "../other/compose.yml=[", f"../other/{FILE}", "shared_data>../other/shared_data"],
            "foreign data",
        ),
    ],
)
def test_a_state_that_needs_no_journal_is_found_even_if_none_can_be_read(tmp_path, make_engine, kind, files, state):
    make_files(tmp_path / "lab", *files)
    project = change_service(sketch_project(tmp_path / "lab", 2, kind), 1, environment={"ID": "x"})
    diagnosis = diagnose_project(make_engine(), project)
    assert (diagnosis.state.label, "--copies" in diagnosis.next_step) == (state, False)


@pytest.mark.parametrize(
    ("name", "fields", "text", "is_serving"),
    [
        ("cluster_sync_1", {}, "node 0 is healthy", True),
        ("cluster_sync_1", {"config_hash": "old"}, "runs with older settings", True),
        ("cluster_sync_1", {"is_misplaced": True}, "uses other directories", False),
        ("cluster_sync_1", {"config_hash": ""}, "node 0 is healthy", True),
        ("client_1", {"config_hash": "old"}, "node 0 is healthy", True),
    ],
)
def test_a_running_node_is_asked_and_compared_with_the_compose_file(tmp_path, name, fields, text, is_serving):
    project = sketch_project(tmp_path, 1, clients=1)
    engine = MemoryEngine(project, project.services)
    engine.services[name] = replace(engine.services[name], **fields)
    diagnosis = diagnose_project(engine, project, statuses=None if is_serving else [answer(0)])
    assert (text in diagnosis.explanation, diagnosis.is_serving) == (True, is_serving)


def test_the_newer_file_is_named_as_the_user_would_type_it(lab, monkeypatch):
    change_files(lab, [], [LONGER_COPY])
    monkeypatch.chdir(lab.directory)
    assert "copy: shared_data/node_0/output.txt has" in diagnose_project(MemoryEngine(), lab).explanation


def test_the_journals_of_members_that_have_left_the_file_are_journals_too(lab):
    change_files(lab, [A])
    project = replace(lab, services=lab.nodes[:1], settings={"first": 4})
    assert diagnose_project(MemoryEngine(), project, thorough=True).state.label == "too few nodes"


def test_journals_that_a_recovery_has_set_aside_keep_waiting_for_the_swarm(tmp_path):
    make_files(tmp_path, f"{UPLOADS}/cluster_sync_1/state")
    with move_journals(make_swarm(), sketch_project(tmp_path, 1)):
        assert list_files(tmp_path) == {f"{UPLOADS}/cluster_sync_1/state"}


@pytest.mark.parametrize(
    ("error", "kind", "text"),
    [
        (JournalError("It is damaged."), CheckFailed, "cluster: It is damaged."),
        (DiskError("It is full", "Restart the node."), EnvironmentFault, "cluster: It is full."),
        (OSError(errno.EIO, "broken", "state"), EnvironmentFault, "use state: broken."),
        (OSError(errno.EIO, "broken"), EnvironmentFault, ".votesync: broken."),
    ],
)
def test_a_damaged_journal_and_a_failing_disk_are_different_errors(tmp_path, error, kind, text):
    with pytest.raises(kind) as caught, reading.convert_recovery_errors(sketch_project(tmp_path)):
        raise error
    assert caught.value.message.endswith(text)


@pytest.mark.parametrize(("quick", "said"), [(False, ["A host is off."]), (True, [])])
def test_the_state_files_of_other_hosts_count_and_the_marker_files_here_do_not(lab, original, progress, quick, said):
    change_files(lab, STATES, [f"{MARKERS}/node_0=replaced\n"])
    engine = make_swarm()
    engine.fetch_states = lambda *_: original / DATA
    engine.fetch_files = lambda _: ["A host is off."]
    remains = read_remains(engine, replace(lab, services=lab.nodes[:1]), [node_state(0)], quick=quick)
    assert (remains.quorum.able_to_vote, progress) == ((0, 1, 2, 3), said)


def test_without_journals_nothing_is_compacted_and_nothing_has_to_be_saved(tmp_path):
    assert find_compacted_bytes(sketch_project(tmp_path, 0)) == unwritten.find_acknowledged_size([], [0, 1]) == 0


@pytest.mark.parametrize(("nodes", "removed"), [(4, [A, FILE]), (1, [FILE])])
def test_down_with_volumes_saves_the_messages_from_the_journals_that_are_left(lab, nodes, removed):
    change_files(lab, removed)
    engine = MemoryEngine()
    remove_cluster(engine, replace(lab, services=lab.nodes[:nodes]), volumes=True)
    assert [path.read_bytes() for path in lab.shared_dir.glob("output*")] == [OUTPUT]
    assert "fetch lab" not in engine.calls


def test_no_byte_after_the_acknowledged_ones_is_saved():
    stream = io.BytesIO()
    writer = unwritten._FileWriter(stream, 3)
    for offset, data in (0, b"ab"), (2, b"cd"), (4, b"ef"):
        writer.write_file(offset, data)
    assert stream.getvalue() == b"abc"


# --- a recovery ---


@pytest.fixture
def install(monkeypatch):
    """Installs a plan. A sketch has no compose file to draft."""

    def run(project, plan, engine, **options):
        saved = []
        monkeypatch.setattr(phases, "draft_compose_file", lambda *_, force: SimpleNamespace(project=project, force=force))
        monkeypatch.setattr(phases, "save_draft", saved.append)
        phases.install_recovery(GlobalOptions(engine="swarm"), engine, project, plan, **options)
        assert [draft.force for draft in saved] == [False], "a compose file that the user has edited stays"

    return run


@pytest.mark.parametrize("is_remote", [False, True])
def test_a_recovery_keeps_all_old_data_and_retracts_lost_acknowledgements(lab, monkeypatch, install, is_remote):
    project = replace(lab, services=lab.nodes[:2], settings={"first": 4})
    ack = json.dumps({"event": "ok", "session": "writer", "seq": 4}) + "\n"
    leftovers = [".votesync/recovery/history/left.jsonl", f"{A}-recovered/left", f"{DATA}/.votesync-recovered/left"]
    change_files(
        lab,
        [B, C],
        [f"shared_data/history/client_1.jsonl={ack}", "shared_data/history/client_2.old.jsonl", FROM_LOCAL, *leftovers],
    )
    engine = make_swarm() if is_remote else MemoryEngine(project, project.nodes)
    engine.name = "swarm" if is_remote else "docker"
    is_synced = watch_syncs(monkeypatch)
    phases.require_movable_journals(project)
    plan, _ = phases.prepare_recovery(engine, project, read_remains(engine, project, []))
    assert (plan.generation, plan.size, plan.lost_acks, plan.old_keys) == (1, len(OUTPUT), 1, {})
    assert phases.read_plan(project) == (plan if is_remote else None)
    assert all(is_synced(project.paths.recovery / name) for name in ("history", "history/client_1.jsonl"))
    install(project, plan, engine)
    (old,) = phases.list_old_journal_dirs(project, plan)
    assert old.name.endswith("generation-0")
    assert sorted(os.listdir(old)) == ["cluster_sync_1", "cluster_sync_4", "history"]
    history = "client_1.generation-0.jsonl" if is_remote else "client_1.jsonl"
    assert list_files(lab.shared_dir / "history") == {history, "client_2.old.jsonl", "recoveries.json"}
    assert ((old / "history/client_1.jsonl").read_text(), "unknown" in (lab.shared_dir / "history" / history).read_text()) == (
        ack,
        True,
    )
    assert (recovery.current_generation(project), project.paths.members.read_text(), phases.read_plan(project)) == (
        1,
        "2 4\n",
        None,
    )
    assert (project.paths.recovery.exists(), selection.find_last_engine(project)) == (
        is_remote,
        "swarm" if is_remote else "local",
    )
    assert ((lab.directory / MARKERS / "node_0").read_text() == "replaced\n") is is_remote
    assert (
        [name for name in list_files(lab.directory) if "left" in name or "recovery/history" in name]
        == list(engine.services)
        == []
    )
    with move_journals(MemoryEngine(), project):
        assert read_remains(MemoryEngine(), project, []).quorum.able_to_vote == (0, 1)


@pytest.mark.parametrize(
    ("content", "is_resumed", "output", "is_moved"),
    [
        (file_with(1), False, OUTPUT, False),
        (file_with(4), True, file_with(4), False),
        (file_with(4), False, OUTPUT, True),
        (OUTPUT + b"junk", True, OUTPUT, True),
        (b"x" + file_with(4)[1:], True, OUTPUT, True),
    ],
    ids=["behind", "continued", "longer", "junk", "other"],
)
def test_a_recovery_moves_a_file_aside_that_does_not_fit(
    lab, tmp_path, install, progress, content, is_resumed, output, is_moved
):
    project = replace(lab, services=lab.nodes[:1])
    plan, _ = phases.prepare_recovery(MemoryEngine(), project, read_remains(MemoryEngine(), project, []))
    (project.paths.recovery / "cluster_sync_1").rename(tmp_path / "staged")
    shutil.move(tmp_path / "staged", project.paths.data / "recovered/cluster_sync_1")  # as 0.10.0 has left it
    make_files(lab.shared_dir, f"output-{plan.stamp}.txt=earlier", f"output.txt={content.decode()}")
    os.link(lab.output, tmp_path / "backup")
    install(project, replace(plan, engine="local"), MemoryEngine(), is_resumed=is_resumed)
    assert (lab.output.read_bytes(), (tmp_path / "backup").read_bytes(), len(progress)) == (output, content, is_moved)
    assert {path.read_bytes() for path in lab.shared_dir.glob("output-*")} == {b"earlier", *[content] * is_moved}
    assert (read_remains(MemoryEngine(), project, []).quorum.able_to_vote, list_files(lab.paths.data / "recovered")) == (
        (0,),
        set(),
    )


@pytest.mark.parametrize(
    ("step", "file", "reason"),
    [
        (phases.read_plan, ".votesync/recovery/plan.json", "Cannot read"),
        (phases.require_movable_journals, f"{D}>.", "more than the cluster's data"),
    ],
)
def test_a_recovery_that_cannot_work_is_refused(tmp_path, step, file, reason):
    make_files(tmp_path, file)
    with pytest.raises(CheckFailed, match=reason):
        step(sketch_project(tmp_path))


def test_a_recovery_is_refused_if_a_new_journal_cannot_be_prepared():
    with become_ordinary_user(f"{DATA}/", of_root=[DATA]) as directory, pytest.raises(EnvironmentFault, match="Cannot move"):
        phases.require_movable_journals(sketch_project(directory))


def test_a_recovery_renews_each_old_key_once(lab, monkeypatch, install):
    keys, renewed = {0: "aa" * 32, 1: "bb" * 32}, []
    monkeypatch.setattr(ComposeProject, "is_secured", True)
    monkeypatch.setattr(phases, "authority_of", lambda _: SimpleNamespace(key_fingerprint=keys.get, renew=renewed.append))
    project = replace(lab, services=lab.nodes[:2])
    plan, _ = phases.prepare_recovery(MemoryEngine(), project, read_remains(MemoryEngine(), project, []))
    plan = replace(plan, engine="local")
    with lock_data_dir(lab.directory / A), pytest.raises(CheckFailed, match="Another cluster"):
        install(project, plan, MemoryEngine())
    keys[0] = "cc" * 32
    install(project, plan, MemoryEngine())
    assert renewed == [1]


@pytest.mark.parametrize(
    ("files", "places"),
    [
        ([], [".votesync"]),
        ([".votesync/{}/history/", DATA + "/{}/"], [DATA]),
        ([".votesync/{}/history/", ".votesync/{}/cluster_sync_2/", A + "/{}/"], [".votesync", A]),
    ],
)
def test_a_recovery_names_the_places_that_have_old_journals(tmp_path, files, places):
    make_files(tmp_path, *(name.format("old-T-generation-0") for name in files))
    found = phases.list_old_journal_dirs(sketch_project(tmp_path), phases.RecoveryPlan("local", 1, "T", 0, 0, {}, {}))
    assert name_paths(tmp_path, (path.parent for path in found)) == places


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
@pytest.mark.parametrize("place", [".votesync/recovery/cluster_sync_1", f"{DATA}/recovered/cluster_sync_1"])
def test_a_recovery_by_root_gives_the_journal_to_the_node_s_user(lab, install, progress, place):
    project = change_service(replace(lab, services=lab.nodes[:1]), 0, user="1234")
    engine = MemoryEngine()
    engine.discard_remote_data = lambda _: ["A volume stays."]
    plan, _ = phases.prepare_recovery(engine, project, read_remains(engine, project, []))
    os.renames(project.paths.recovery / "cluster_sync_1", lab.directory / place)
    install(project, plan, engine)
    assert ({path.stat().st_uid for path in (lab.directory / A).rglob("*")}, progress) == ({1234}, ["A volume stays."])


# --- between engines ---


@pytest.mark.parametrize(
    ("hosts", "failure", "is_here"),
    [
        ({}, "", False),
        ({"has_journals": True}, "", True),
        ({}, "early", True),
        ({}, "after a start", False),
        ({}, "after an upload", False),
        ({"services": [client_state(0)]}, "early", False),
    ],
)
def test_a_journal_can_vote_in_only_one_place(tmp_path, monkeypatch, progress, hosts, failure, is_here):
    project = sketch_project(tmp_path, 3, copies=True)
    make_files(tmp_path, f"{FILE}=shared", "shared_data/node_0/output.txt=own", *STATES[:2], f"{A}/journal/1", f"{B}/journal/1")
    make_files(tmp_path, f"{UPLOADS}/left")
    engine = make_swarm(**hosts)
    is_synced = watch_syncs(monkeypatch)
    with pytest.raises(CommandFailed) if failure else contextlib.nullcontext(), move_journals(engine, project):
        if "has_journals" not in hosts:
            assert [path.read_text() for path in sorted((tmp_path / UPLOADS).glob("*/output.txt"))] == ["own", "shared"]
            assert all(is_synced(tmp_path / name) for name in (A, UPLOADS, f"{UPLOADS}/..", ".votesync"))
            assert "journals of 2 nodes" in progress[0]
        engine.has_remote_journals = lambda _: failure == "after a start"
        change_files(project, [f"{UPLOADS}/cluster_sync_2"] * (failure == "after an upload"))
        if failure:
            raise CommandFailed("It has failed.", "")
    assert ((tmp_path / A / "state").exists(), (tmp_path / UPLOADS / "cluster_sync_1/state").exists()) == (is_here, not is_here)
    assert engine.calls == ["discard lab"] * (not hosts)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_journal_that_root_takes_back_belongs_to_its_node_s_user_or_else_to_the_first(tmp_path):
    make_files(tmp_path, f"{C}/", f"{UPLOADS}/cluster_sync_2/state", f"{UPLOADS}/cluster_sync_3/state")
    uploads.take_back_journals(change_service(change_service(sketch_project(tmp_path), 0, user="1000"), 1, user="1001"))
    assert [(tmp_path / name).stat().st_uid for name in STATES[1:3]] == [1001, 1000]


def test_no_journal_comes_back_once_a_host_has_one(tmp_path):
    files = {f"{A}/journal/1", f"{B}/journal/1", f"{UPLOADS}/cluster_sync_2/state"}
    project = change_service(sketch_project(tmp_path, 3), 2, volumes=())
    assert not uploads.are_all_waiting(project)
    make_files(tmp_path, *files)
    with move_journals(MemoryEngine(), project):
        assert (list_files(tmp_path), uploads.find_local_journals(project)) == (files, {})


def test_a_failed_move_after_an_interrupted_one_leaves_all_journals_on_their_engine(tmp_path, progress):
    def start():
        selection.record_engine(project, "swarm")
        raise CommandFailed("It has failed.", "")

    project = sketch_project(tmp_path, copies=True)
    make_files(tmp_path, FROM_LOCAL, f"{A}/journal/1", f"{B}/journal/1", f"{B}/state")
    make_files(tmp_path / UPLOADS, "cluster_sync_1/state", "cluster_sync_2/state")
    engine = make_swarm()
    engine.discard_remote_data = lambda _: ["A volume stays."]
    with pytest.raises(CommandFailed), move_journals(engine, project):
        start()
    assert (list(uploads.find_local_journals(project)), selection.find_last_engine(project)) == ([0, 1], "local")
    assert progress[1:] == ["A volume stays."]


def test_taking_journals_back_overwrites_no_state_file(tmp_path):
    make_files(
        tmp_path,
        f"{A}/state=newer",
        f"{C}/",
        f"{MARKERS}/node_1",
        f"{UPLOADS}/cluster_sync_1/state",
        f"{UPLOADS}/cluster_sync_3/state",
    )
    uploads.take_back_journals(sketch_project(tmp_path))
    assert (list_files(tmp_path), (tmp_path / A / "state").read_text()) == (
        {f"{A}/state", f"{C}/state", f"{MARKERS}/node_1"},
        "newer",
    )


@pytest.mark.parametrize(
    ("option", "files", "size", "has_journals", "result"),
    [
        ("swarm", [], 4, True, (4, False)),
        ("swarm", [], 3, False, (3, True)),
        ("auto", [FROM_SWARM], None, True, (0, True)),
        ("auto", [FROM_SWARM], None, False, (0, False)),
        ("auto", [".votesync/engine-lab=swarm", STATES[0]], None, False, (0, True)),
        ("auto", [FROM_SWARM, STATES[0]], 9, True, (0, False)),
        ("local", [FROM_SWARM], 9, True, (0, False)),
    ],
)
def test_a_copy_of_four_bytes_is_confirmed_by_hosts_that_have_as_many(
    tmp_path, monkeypatch, capsys, option, files, size, has_journals, result
):
    engine = make_swarm(has_journals=has_journals)
    engine.measure_remote_output = lambda _: size
    monkeypatch.setattr(selection, "connect_engine", lambda _: engine)
    make_files(tmp_path, FILE, *files)
    assert check_hosts_file(GlobalOptions(engine=option), sketch_project(tmp_path)) == (*result, False)
    assert bool(capsys.readouterr().err) == result[1]


# --- a backup ---


@pytest.mark.parametrize(
    ("removed", "node", "error"),
    [
        ([A], node_state(1), ""),
        ([], node_state(0, "exited", is_misplaced=True), ""),
        ([A, B], node_state(2), "no majority"),
        ([DATA], node_state(0), "has no journals"),
        ([], node_state(0, is_misplaced=True), "other files"),
    ],
)
def test_a_backup_needs_three_of_the_four_journals_that_the_nodes_use(lab, tmp_path, removed, node, error):
    change_files(lab, removed, ["compose.yml=services: {}", FROM_LOCAL])
    engine = MemoryEngine()
    engine.services = dict(enumerate([node, node_state(3), client_state(0, is_misplaced=True)]))
    with pytest.raises(CheckFailed, match=error) if error else contextlib.nullcontext():
        manifest = create_backup(engine, lab, {}, tmp_path / "saved")
        assert (manifest.messages, manifest.size, manifest.engine) == (3, len(OUTPUT), "local")
    assert (tmp_path / "saved").exists() != bool(error)


@pytest.mark.parametrize(("hosts", "error"), [(3, ""), (2, "It is off"), (0, "there are none")])
def test_a_backup_of_a_swarm_reads_only_its_hosts(lab, tmp_path, hosts, error):
    def list_remote_files(_, name):
        if int(name[-1]) > hosts:
            raise EnvironmentFault("It is off.", "")
        return {f"data/{file}": (lab.paths.data / name / file).stat().st_size for file in list_files(lab.paths.data / name)}

    change_files(lab, [], ["compose.yml=services: {}", LONGER_COPY])
    engine = make_swarm(services=map(node_state, range(4 * bool(hosts))))
    engine.list_remote_files = list_remote_files
    engine.read_remote_file = lambda _, name, path, offset, __: (lab.paths.data / name / path[5:]).read_bytes()[offset:]
    with pytest.raises(CheckFailed, match=error) if error else contextlib.nullcontext():
        assert create_backup(engine, lab, {}, tmp_path / "saved").messages == 3


@pytest.mark.parametrize(
    ("file", "reason"), [("saved", "already exists"), (FROM_SWARM, "journals on this machine may lack messages")]
)
def test_a_backup_is_refused_before_any_journal_is_read(tmp_path, file, reason):
    make_files(tmp_path, file)
    with pytest.raises((CheckFailed, UsageError), match=reason):
        create_backup(MemoryEngine(), sketch_project(tmp_path), {}, tmp_path / "saved")


@pytest.mark.parametrize(("names", "named"), [((), "saved"), (("key",), "key"), (("draft", None, "target"), "target")])
def test_a_backup_names_the_file_that_has_failed(tmp_path, names, named):
    class FailingEngine(MemoryEngine):
        def restore_records(self, project):
            raise OSError(errno.EIO, "broken", *names)

    with pytest.raises(EnvironmentFault, match=f"{named}: broken"):
        create_backup(FailingEngine(), sketch_project(tmp_path), {}, tmp_path / "saved")


@pytest.mark.parametrize(("failures", "is_saved"), [(2, True), (3, False)])
def test_journals_that_change_meanwhile_are_read_up_to_three_times(lab, tmp_path, monkeypatch, failures, is_saved):
    def count_voters_later(survivors, peers):
        return count_voters(survivors if next(attempts) >= failures else [], peers)

    attempts = itertools.count()
    monkeypatch.setattr(creation, "count_voters", count_voters_later)
    with contextlib.nullcontext() if is_saved else pytest.raises(CheckFailed, match="no majority"):
        create_backup(MemoryEngine(), lab, {}, tmp_path / "saved")
        assert read_saved_file(tmp_path / "saved") == OUTPUT
