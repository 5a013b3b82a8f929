"""The state of a project of four nodes, and its next step, at each limit of the decision. `test_state.py` has the laws."""

import pytest

from votesync_cli.cluster.project.state import EngineChange, Survey, decide_state

STOPPED = {"name": "lab", "nodes": 4, "available": 4, "members": 4, "has_journals": True, "file_size": 1}
CUSTOM = {"keeps_journals": False}
NOTHING = {"has_journals": False, "file_size": 0}
COMPACTED = {"is_compacted": True, "has_copies": True, "compacted_bytes": 1}


def move(is_to_hosts, hosts_have_journals):
    return {
        "engine_change": EngineChange(is_to_hosts=is_to_hosts, local_engine="local", hosts_have_journals=hosts_have_journals)
    }


@pytest.mark.parametrize(
    ("fields", "state", "text"),
    [
        ({"members": 0}, "stopped", "4 of its 4 nodes"),
        (
            {"members": 7, "is_resized": True},
            "stopped",
            "7 of its 7 nodes have intact journals. Start the nodes with `votesync up`",
        ),
        ({"members": 8, "is_resized": True, "is_saved": False}, "too few nodes", "--nodes 8`, then `votesync up --nodes 4`"),
        ({"members": 2}, "other size", "--nodes 2`. To start over, add"),
        ({"members": 2, "is_saved": False} | NOTHING, "new", "`votesync up`"),
        ({"is_saved": False} | COMPACTED, "stopped", "`votesync up --nodes 4 --copies --keep recent`"),
        (COMPACTED, "stopped", "`votesync up`"),
        (COMPACTED | {"has_copies": False}, "copies needed", "`votesync up --copies --keep recent`"),
        (COMPACTED | {"compacted_bytes": 2}, "backup needed", "compacted up to byte 2"),
        ({"has_journals": False, "has_majority": False}, "file only", "run `votesync recover`"),
        ({"has_majority": False, "file_size": 0, "lost": (0, 1)}, "majority lost", "of cluster_sync_1, cluster_sync_2 is"),
        ({"has_majority": False, "is_recovery_prepared": True}, "majority lost", "was interrupted"),
        ({"lost": (1,)}, "minority lost", "place: `votesync up --no-wait`, `votesync replace 1`"),
        (
            {"lost": (1,), "healthy": (0,), "has_services": True},
            "minority lost",
            "place: `votesync replace 1`. To start over, run",
        ),
        ({"other_user": "a"}, "in use", "(a) is using the journals in this directory. Run `votesync down -p a`"),
        ({"other_cluster": ("Taken.", "Leave.")}, "in use", "Taken."),
        ({"foreign_data": ("Theirs.", "Copy it.")}, "foreign data", "Theirs. Copy it."),
        ({"other_engine": "local"}, "other engine", "`votesync down --engine local`"),
        ({"file_in_use": "a.txt"}, "file in use", "are writing a.txt"),
        ({"is_recovery_unfinished": True}, "recovery unfinished", "`votesync recover --yes`"),
        ({"stored_faults": ("cut", "hold")}, "faults stored", "cut, hold"),
        ({"newer": "a.txt", "healthy": (0,)}, "journals older", "`votesync stop all`, then `votesync recover`"),
        ({"is_written_by_votesync": True, "is_hard_linked": True, "is_standalone": True}, "stopped", ""),
        ({"is_hard_linked": True, "healthy": (0,)}, "hard linked", "The journals have"),
        ({"drifted": (("a", "its limit"),)}, "outdated", "a is not as"),
        ({"outdated": ("a",)}, "outdated", "a runs with older"),
        ({"outdated": ("a",), "is_standalone": True}, "outdated", "a was created"),
        ({"outdated": ("a", "b"), "is_standalone": True}, "outdated", "a and 1 more were"),
        (CUSTOM | {"lost": (0,)}, "custom data lost", ""),
        (CUSTOM | {"lost": (0,), "has_services": True, "healthy": (1,)}, "running", "Node 1"),
        (CUSTOM | {"members": 1}, "other size", "--nodes 1"),
        (CUSTOM | {"members": 2, "is_resized": True}, "stopped", ""),
        (CUSTOM | {"members": 2, "has_journals": False}, "stopped", ""),
        (CUSTOM | {"members": 0, "file_size": 0}, "stopped", ""),
        (CUSTOM | NOTHING, "new", ""),
        (CUSTOM | {"is_written_by_votesync": True}, "other implementation", "Use another directory"),
        (move(True, True) | COMPACTED | {"compacted_bytes": 2}, "backup needed", ""),
        (move(True, True) | COMPACTED, "two clusters", "recover --yes --engine swarm"),
        (move(False, True), "journals on hosts", "recover --yes --engine local"),
        (move(False, False) | {"lost": (1,)}, "minority lost", ""),
        (move(True, False) | {"lost": (1,), "has_services": True}, "minority lost", ""),
        (move(True, False) | {"lost": (1,), "has_journals": False}, "file only", ""),
    ],
)
def test_the_state_and_the_next_step(fields, state, text):
    diagnosis = decide_state(Survey(**STOPPED | fields))
    assert diagnosis.state.label == state
    assert text in str(diagnosis)
