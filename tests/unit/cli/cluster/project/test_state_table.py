"""The state of a project of four nodes, and its next step, at each limit of the decision. `test_state.py` has the laws."""

import pytest

from votesync_cli.cluster.project.state import EngineChange, Survey, decide_state

STOPPED = {"name": "lab", "nodes": 4, "available": 4, "members": 4, "has_journals": True, "file_size": 1}
CUSTOM = {"keeps_journals": False}
NOTHING = {"has_journals": False, "file_size": 0}
FILE_WAS_CUT = {"compacted_bytes": 2}  # the file has only one byte
COMPACTED = {"is_compacted": True, "has_copies": True, "compacted_bytes": 1}


def move(*, is_to_hosts, hosts_have_journals):
    return {
        "engine_change": EngineChange(is_to_hosts=is_to_hosts, local_engine="local", hosts_have_journals=hosts_have_journals)
    }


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
    assert diagnose(CUSTOM | fields).state.label == state


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        pytest.param(move(is_to_hosts=True, hosts_have_journals=True), "two clusters", id="to a swarm that has journals too"),
        pytest.param(
            move(is_to_hosts=False, hosts_have_journals=True),
            "journals on hosts",
            id="from a swarm that still has the journals",
        ),
        pytest.param(
            move(is_to_hosts=True, hosts_have_journals=True) | COMPACTED | FILE_WAS_CUT,
            "backup needed",
            id="to a swarm, with a file that lacks compacted rounds",
        ),
        pytest.param(
            move(is_to_hosts=True, hosts_have_journals=False) | {"has_journals": False},
            "file only",
            id="to a swarm, with only the file",
        ),
    ],
)
def test_a_project_does_not_change_its_engine_if_its_messages_cannot_follow(fields, state):
    assert diagnose(fields).state.label == state
