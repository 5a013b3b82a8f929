"""Where a project's journals are, and whether a swarm's cluster of the same name is this directory's."""

from dataclasses import replace

import pytest

from votesync_cli.cluster.project.journal_place import DirectoryFacts, Place, SwarmFacts, locate_journals

LOCAL = DirectoryFacts(has_journals=True, has_messages=True)
COPIES = DirectoryFacts(has_messages=True, prefers_swarm=True, has_seen_swarm=True)
RESTORED = replace(LOCAL, is_restored=True, prefers_swarm=True)
RUNNING = SwarmFacts(has_journals=True, has_services=True)
DOWN = SwarmFacts(has_journals=True)
in_any_state = pytest.mark.parametrize("swarm", [pytest.param(RUNNING, id="running"), pytest.param(DOWN, id="after down")])


@in_any_state
@pytest.mark.parametrize(
    "directory",
    [
        pytest.param(replace(COPIES, runs_on_swarm=True), id="the directory that started it"),
        pytest.param(DirectoryFacts(), id="only the settings and keys"),
        pytest.param(COPIES, id="a second operator who has run verify"),
        pytest.param(replace(COPIES, is_restored=True), id="a restored backup whose journals have moved to the hosts"),
        pytest.param(replace(COPIES, has_journals=True, runs_on_swarm=True), id="0.14.0 has left old journals behind"),
    ],
)
def test_a_directory_without_a_cluster_of_its_own_operates_the_swarms(directory, swarm):
    """A swarm knows a cluster only by its name, and any directory with the keys may operate it."""
    assert locate_journals(directory, swarm) is Place.HOSTS


@in_any_state
@pytest.mark.parametrize(
    "directory",
    [
        pytest.param(RESTORED, id="a restored trial that has not started yet"),
        pytest.param(replace(RESTORED, has_seen_swarm=True), id="the same trial after ps"),
        pytest.param(replace(COPIES, is_replaced=True), id="the directory that was moved away for a restore"),
    ],
)
def test_a_restore_separates_two_directories(directory, swarm):
    """The two have the same name but different journals, so a command in one must not change the cluster of the other."""
    assert locate_journals(directory, swarm) is Place.FOREIGN


@in_any_state
def test_a_cluster_with_another_identity_is_foreign(swarm):
    assert locate_journals(COPIES, replace(swarm, has_other_identity=True)) is Place.FOREIGN
    assert locate_journals(LOCAL, replace(swarm, has_other_identity=True)) is Place.FOREIGN


@in_any_state
def test_a_trial_that_0_15_0_has_started_knows_its_original_by_the_older_generation_and_the_other_name(swarm):
    assert locate_journals(replace(COPIES, is_restored=True), replace(swarm, is_older=True)) is Place.FOREIGN


@pytest.mark.parametrize(
    ("has_own_name", "swarm", "place"),
    [
        pytest.param(True, DOWN, Place.REPLACEABLE, id="a backup has gone on under its name on Docker, and returns"),
        pytest.param(True, RUNNING, Place.FOREIGN, id="the original still runs"),
        pytest.param(False, DOWN, Place.FOREIGN, id="a trial gets the original's name from the shell"),
    ],
)
def test_recover_may_replace_only_a_stopped_cluster_with_the_directorys_own_name(has_own_name, swarm, place):
    directory = replace(LOCAL, is_restored=True, has_own_name=has_own_name)
    assert locate_journals(directory, replace(swarm, has_other_identity=True)) is place


def test_a_running_cluster_is_foreign_to_a_local_project_of_the_same_name():
    assert locate_journals(LOCAL, RUNNING) is Place.FOREIGN


@pytest.mark.parametrize(
    ("directory", "swarm"),
    [
        pytest.param(LOCAL, replace(DOWN, is_older=True), id="the project has left the swarm with recover"),
        pytest.param(
            replace(LOCAL, is_restored=True),
            DOWN,
            id="a restore on Docker returns to the swarm",
        ),
        pytest.param(LOCAL, replace(RUNNING, is_older=True), id="it was recovered while the swarm was unreachable"),
        pytest.param(replace(LOCAL, has_messages=False), RUNNING, id="a failed local start has left empty journals"),
    ],
)
def test_journals_on_both_sides_are_no_proof_of_a_foreign_cluster(directory, swarm):
    """One project can have left journals in both places, so the user has to choose between them."""
    assert locate_journals(directory, swarm) is Place.BOTH


@pytest.mark.parametrize(
    ("directory", "place"),
    [
        pytest.param(LOCAL, Place.HERE, id="a project on Docker"),
        pytest.param(RESTORED, Place.HERE, id="a backup that was restored for a swarm, before up"),
        pytest.param(replace(COPIES, are_journals_waiting=True), Place.WAITING, id="a move that reached no host"),
        pytest.param(COPIES, Place.HOSTS, id="a swarm's project after down"),
        pytest.param(replace(COPIES, has_journals=True), Place.HOSTS, id="the same with journals that 0.14.0 left behind"),
    ],
)
def test_without_asking_a_swarm_the_journals_are_where_the_directory_has_left_them(directory, place):
    assert locate_journals(directory) is place


def test_the_copies_are_all_that_is_left_if_the_swarm_has_nothing():
    assert locate_journals(COPIES, SwarmFacts()) is Place.HERE
