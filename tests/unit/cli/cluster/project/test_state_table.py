"""The state of a project of four nodes, and its next step, at each limit of the decision. `test_state.py` has the laws."""

import pytest

from votesync_cli.cluster.project.state import EngineChange, Survey, decide_state

STOPPED = {"name": "lab", "nodes": 4, "available": 4, "members": 4, "has_journals": True, "file_size": 1}
CUSTOM = {"keeps_journals": False}
NOTHING = {"has_journals": False, "file_size": 0}
FILE_WAS_CUT = {"compacted_bytes": 2}  # the file has only one byte
COMPACTED = {"is_compacted": True, "has_copies": True, "compacted_bytes": 1}
TO_EMPTY_SWARM = EngineChange(is_to_hosts=True, local_engine="local", hosts_have_journals=False)
TO_SWARM_WITH_JOURNALS = EngineChange(is_to_hosts=True, local_engine="local", hosts_have_journals=True)
FROM_SWARM_WITH_JOURNALS = EngineChange(is_to_hosts=False, local_engine="local", hosts_have_journals=True)


def diagnose(fields):
    """Return the state of a stopped cluster of four nodes with a file, which differs in these fields."""
    return decide_state(Survey(**STOPPED | fields))


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        pytest.param({"members": 0}, "4 of its 4 nodes", id="the record of the members is lost"),
        pytest.param(
            {"members": 7, "is_resized": True}, "Start the nodes with `votesync up`", id="four of seven members are a majority"
        ),
        pytest.param(COMPACTED, "`votesync up`", id="the journals are compacted"),
        pytest.param(
            COMPACTED | {"is_saved": False},
            "`votesync up --nodes 4 --copies --keep recent`",
            id="their compose file is lost too",
        ),
    ],
)
def test_a_cluster_whose_data_fits_its_nodes_only_has_to_be_started(fields, advice):
    """A majority of the old members can change the size of the cluster, and lost settings can be read from the data."""
    diagnosis = diagnose(fields)
    assert diagnosis.state.label == "stopped"
    assert advice in str(diagnosis)


@pytest.mark.parametrize(
    ("fields", "state", "advice"),
    [
        pytest.param(
            {"members": 8, "is_resized": True, "is_saved": False},
            "too few nodes",
            "--nodes 8`, then `votesync up --nodes 4`",
            id="four of eight members are no majority",
        ),
        pytest.param({"members": 2}, "other size", "--nodes 2`. To start over, add", id="the journals are of two nodes"),
        pytest.param(
            COMPACTED | {"has_copies": False},
            "copies needed",
            "up --copies --keep recent",
            id="compacted journals without copies",
        ),
        pytest.param(COMPACTED | FILE_WAS_CUT, "backup needed", "compacted up to byte 2", id="the file lacks compacted rounds"),
        pytest.param(
            {"has_journals": False, "has_majority": False},
            "file only",
            "run `votesync recover`",
            id="all journals were deleted",
        ),
        pytest.param(
            {"has_majority": False, "lost": (0, 1)},
            "majority lost",
            "of cluster_sync_1, cluster_sync_2",
            id="two journals were deleted",
        ),
        pytest.param(
            {"lost": (1,)}, "minority lost", "`votesync up --no-wait`, `votesync replace 1`", id="one journal was deleted"
        ),
        pytest.param(
            {"lost": (1,), "healthy": (0, 2, 3), "has_services": True},
            "minority lost",
            "place: `votesync replace 1`.",
            id="one journal was deleted while the others run",
        ),
        pytest.param(
            {"has_majority": False, "is_recovery_prepared": True},
            "majority lost",
            "was interrupted",
            id="recover was interrupted before any change",
        ),
        pytest.param(
            {"is_recovery_unfinished": True},
            "recovery unfinished",
            "`votesync recover --yes`",
            id="recover was interrupted later",
        ),
        pytest.param(
            {"newer": "a.txt", "healthy": (0,)},
            "journals older",
            "`votesync stop all`, then `votesync recover`",
            id="old journals were restored beside a newer file",
        ),
    ],
)
def test_data_that_does_not_fit_the_nodes_gets_the_step_that_keeps_the_messages(fields, state, advice):
    """While a majority of the journals is left, the cluster can replace the others itself.

    Without that majority, `recover` makes new journals from what remains. Compacted rounds are in no journal, so only a copy of
    the file or a backup has them.
    """
    diagnosis = diagnose(fields)
    assert diagnosis.state.label == state
    assert advice in str(diagnosis)


@pytest.mark.parametrize(
    ("fields", "state", "text"),
    [
        pytest.param(
            {"other_user": "a"}, "in use", "Run `votesync down -p a`", id="the directory runs under another project name"
        ),
        pytest.param({"other_cluster": ("Taken.", "Leave.")}, "in use", "Taken.", id="another compose file has the services"),
        pytest.param(
            {"foreign_data": ("Theirs.", "Copy it.")}, "foreign data", "Theirs. Copy it.", id="a link leads to another project"
        ),
        pytest.param(
            {"other_engine": "local"}, "other engine", "`votesync down --engine local`", id="the cluster runs on another engine"
        ),
        pytest.param({"file_in_use": "a.txt"}, "file in use", "are writing a.txt", id="another cluster writes the file"),
        pytest.param(
            {"is_hard_linked": True, "healthy": (0,)},
            "hard linked",
            "The journals have",
            id="a running cluster was copied with cp -l",
        ),
    ],
)
def test_whoever_else_uses_the_data_is_named(fields, state, text):
    diagnosis = diagnose(fields)
    assert diagnosis.state.label == state
    assert text in str(diagnosis)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        pytest.param({"drifted": (("a", "its limit"),)}, "a is not as", id="docker update has changed a container"),
        pytest.param({"outdated": ("a",)}, "a runs with older", id="the compose file was edited"),
        pytest.param(
            {"outdated": ("a", "b"), "is_standalone": True},
            "a and 1 more were",
            id="the source of a standalone project was edited",
        ),
    ],
)
def test_a_node_that_differs_from_the_project_is_outdated(fields, text):
    diagnosis = diagnose(fields)
    assert diagnosis.state.label == "outdated"
    assert text in str(diagnosis)


def test_the_faults_with_which_the_nodes_would_start_again_are_named():
    assert "cut, hold" in str(diagnose({"stored_faults": ("cut", "hold")}))


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        pytest.param(NOTHING, "new", id="they have never run"),
        pytest.param({"lost": (0, 1, 2, 3)}, "custom data lost", id="their data was deleted"),
        pytest.param(
            {"lost": (0, 1, 2, 3), "has_services": True, "healthy": (1,)}, "running", id="their data was deleted while they run"
        ),
        pytest.param({"members": 2}, "other size", id="their data is of two nodes"),
        pytest.param({"members": 2, "has_journals": False}, "stopped", id="two nodes ran before, but kept no data"),
        pytest.param({"is_written_by_votesync": True}, "other implementation", id="the data is that of built-in nodes"),
    ],
)
def test_nodes_of_the_user_s_start_only_on_data_that_fits_them(fields, state):
    """Nodes that have lost their data, or find that of another cluster, might contradict the file.

    Nodes that already exist are left to decide that for themselves.
    """
    assert diagnose(CUSTOM | fields).state.label == state


def test_journals_do_not_move_to_a_swarm_that_has_its_own_since_one_log_would_be_lost():
    assert diagnose({"engine_change": TO_SWARM_WITH_JOURNALS}).state.label == "two clusters"


def test_nodes_do_not_start_on_this_machine_while_a_swarm_has_their_journals():
    assert diagnose({"engine_change": FROM_SWARM_WITH_JOURNALS}).state.label == "journals on hosts"


def test_lost_messages_are_reported_before_a_conflict_with_a_swarm():
    """The journals have dropped the first 100 bytes, and the file was cut to 60. Only a backup has the other 40."""
    cut_file = COMPACTED | {"compacted_bytes": 100, "file_size": 60}
    assert diagnose(cut_file | {"engine_change": TO_SWARM_WITH_JOURNALS}).state.label == "backup needed"


def test_a_file_whose_journals_were_deleted_needs_a_recovery_before_it_moves_to_a_swarm():
    assert diagnose({"has_journals": False, "engine_change": TO_EMPTY_SWARM}).state.label == "file only"
