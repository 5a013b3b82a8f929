"""The decision on a project's state, over all combinations of what a survey can find."""

import itertools
import re
from pathlib import Path

import pytest

from votesync_cli.cluster.project.state import (
    MOVE_STATES,
    ORDINARY_STATES,
    RECOVERABLE_STATES,
    EngineChange,
    Intent,
    ProjectState,
    Survey,
    decide_state,
)
from votesync_cli.output.advice import ProjectFlags, advise_for

ROOT = Path(__file__).resolve().parents[5]
COMMAND = re.compile(r"`votesync (\w+)")
COMPACTED = {"is_compacted": True, "compacted_bytes": 50, "has_copies": True}

# Each list has one entry for each value, or combination of values, that the decision tells apart.
CHOICES = [
    [
        {},
        {"other_engine": "docker"},
        {"other_user": ""},
        {"is_recovery_unfinished": True},
        {"keeps_journals": False},
        {"keeps_journals": False, "is_written_by_votesync": True},
    ],
    [{}, {"is_saved": False}, {"generation_hint": "Set GENERATION."}],
    [{}, {"has_services": True}, {"has_services": True, "healthy": (0,)}],
    [{}, {"file_size": 100}],
    [{}, {"has_journals": True}, {"has_journals": True, "newer": "output.txt"}],
    [{}, {"lost": (1,)}, {"lost": (0, 1), "has_majority": False, "is_recovery_prepared": True}, {"has_majority": False}],
    [{}, COMPACTED, COMPACTED | {"has_copies": False}, COMPACTED | {"compacted_bytes": 200}],
    [{"members": 3}, {"members": 4}, {"members": 4, "is_resized": True}, {"members": 7, "is_resized": True}],
    [{}, {"are_elections_held": True}, {"misplaced": ("node",)}, {"outdated": ("node",)}, {"stored_faults": ("cut",)}],
]
# These are about other projects and clusters. Each is combined with every entry above, but with one at a time.
SHARING = [
    {"foreign_data": ("It is another project's.", "Use another directory.")},
    {"broken_link": ("It is gone.", "Use another directory.")},
    {"file_in_use": "output.txt"},
    {"refusing": (0,)},
    {"is_hard_linked": True},
    *(
        {"engine_change": EngineChange(is_to_hosts=to, local_engine="local", hosts_have_journals=there, has_only_copies=True)}
        for to, there in ((True, True), (True, False), (False, True), (False, False), (False, None))
    ),
]


@pytest.fixture(scope="module")
def decisions():
    surveys = []
    for parts in (*itertools.product(*CHOICES), *itertools.product(SHARING, itertools.chain(*CHOICES))):
        fields = {name: value for part in parts for name, value in part.items()}
        surveys.append(Survey(name="lab", nodes=3, available=3, file="output.txt", **fields))
    with advise_for(ProjectFlags(project="lab")):
        return [(survey, decide_state(survey)) for survey in surveys]


@pytest.fixture(scope="module")
def diagnoses(decisions):
    return {diagnosis for _, diagnosis in decisions}


def test_every_state_is_reached_and_is_in_the_table_in_this_order(diagnoses):
    assert {diagnosis.state for diagnosis in diagnoses} == set(ProjectState)
    table = (ROOT / "docs/internals/project-states.md").read_text("utf-8")
    rows = re.findall(r"^\| \d+ \| ([a-z ]+) \|", table, re.MULTILINE)
    assert rows == [state.label for state in ProjectState]


def test_a_lesser_problem_never_hides_a_greater_one(decisions):
    for survey, diagnosis in decisions:
        is_shared = survey.foreign_data or survey.broken_link or survey.file_in_use
        if survey.other_engine or survey.other_user is not None or is_shared:
            assert diagnosis.prevents(Intent.DISCARD), survey
        if not survey.keeps_journals:
            assert diagnosis.prevents(Intent.START) or not survey.is_written_by_votesync, survey
            continue
        would_fork = not survey.has_majority or survey.newer or (survey.file_size and not survey.has_journals)
        cannot_write = survey.file_size < survey.compacted_bytes or (survey.is_compacted and not survey.has_copies)
        if would_fork or cannot_write or survey.is_recovery_unfinished or survey.generation_hint:
            assert diagnosis.prevents(Intent.START), survey
        if survey.lost or survey.refusing or survey.are_elections_held:
            assert diagnosis.prevents(Intent.WAIT), survey


def test_invariant_112_only_a_cluster_that_cannot_continue_is_recovered(decisions):
    for survey, diagnosis in decisions:
        if diagnosis.state in RECOVERABLE_STATES:
            assert survey.keeps_journals, survey
            assert survey.file_size >= survey.compacted_bytes, survey
        if diagnosis.state in MOVE_STATES:  # it cannot continue on this engine
            assert survey.engine_change is not None, survey
        elif diagnosis.state in RECOVERABLE_STATES:
            assert not survey.has_majority or survey.newer or not survey.has_journals, survey
            assert survey.file_size or survey.has_journals, survey


def test_a_project_without_any_problem_is_not_refused(decisions):
    for survey, diagnosis in decisions:
        is_sound = survey.has_majority and survey.has_journals and survey.members == 3 and survey.keeps_journals
        findings = (survey.other_engine, survey.is_recovery_unfinished, survey.generation_hint, survey.newer, survey.lost)
        if is_sound and not any(findings) and survey.other_user is None and not survey.is_compacted:
            assert not diagnosis.prevents(Intent.APPLY), survey


def test_the_advice_never_names_a_command_that_would_refuse(diagnoses):
    for diagnosis in diagnoses:
        advice = diagnosis.next_step.partition("To start over")[0]
        commands = COMMAND.findall(advice)
        can_recover = diagnosis.state in RECOVERABLE_STATES or diagnosis.state is ProjectState.RECOVERY_UNFINISHED
        assert ("recover" in commands) == can_recover, diagnosis
        if diagnosis.state in RECOVERABLE_STATES and diagnosis.is_serving:
            assert commands[0] == "stop", diagnosis
        if "replace" in commands:
            assert not diagnosis.prevents(Intent.APPLY), diagnosis
        if "`votesync up -p lab`" in advice and diagnosis.state is not ProjectState.ELECTIONS_HELD:
            assert not diagnosis.prevents(Intent.WAIT), diagnosis


def test_every_refusal_offers_a_way_on_that_keeps_the_data(diagnoses):
    for diagnosis in diagnoses - {each for each in diagnoses if each.state in ORDINARY_STATES}:
        advice = diagnosis.next_step.partition("To start over")[0]
        assert re.search("`votesync |backup|another directory|GENERATION", advice), diagnosis
        assert "--fresh" not in advice, diagnosis
        assert diagnosis.explanation.endswith("."), diagnosis


def test_custom_nodes_are_told_nothing_of_journals_leaders_or_recovery(decisions):
    for survey, diagnosis in decisions:
        if not survey.keeps_journals:
            assert not re.search("journal|leader|majority|recover", str(diagnosis)), survey


# --- from each engine to each engine ---

JOURNALS = {"has_journals": True, "members": 3, "file_size": 100}
ONLY_THE_FILE = {"file_size": 100}
NOTHING = {}
HERE = "docker", "local"  # the engines that keep the journals in the project's directory
ENGINES = (*HERE, "swarm")


def diagnose_move(source, target, data, *, hosts_have_journals=False, has_only_copies=False):
    """Return what `up --engine TARGET` finds in a directory with this `data`, whose cluster last ran on `source`.

    `hosts_have_journals` is None if the swarm does not answer. `has_only_copies` says that the directory's journals were
    fetched from a swarm, so that no node can vote with them.
    """
    change = EngineChange(
        is_to_hosts=target == "swarm",
        local_engine=next(engine for engine in (target, source, "docker") if engine in HERE),
        hosts_have_journals=hosts_have_journals,
        has_only_copies=has_only_copies,
    )
    survey = Survey(name="lab", nodes=3, available=3, engine_change=change if "swarm" in (source, target) else None, **data)
    with advise_for(ProjectFlags(engine=target)):
        return decide_state(survey)


def list_advice(diagnosis):
    """Return the advised commands that keep the messages."""
    return re.findall("`votesync ([^`]+)`", diagnosis.next_step.partition("To start over")[0])


def list_refused(diagnosis):
    return [
        command for command, intent in (("start", Intent.START), ("up --fresh", Intent.DISCARD)) if diagnosis.prevents(intent)
    ]


@pytest.mark.parametrize("source", ENGINES)
@pytest.mark.parametrize("target", ENGINES)
@pytest.mark.parametrize(
    ("data", "state"),
    [
        pytest.param(JOURNALS, ProjectState.STOPPED, id="the directory has all journals, as after recover"),
        pytest.param(NOTHING, ProjectState.NEW, id="there is no data"),
    ],
)
def test_a_project_changes_to_any_engine_if_no_message_stays_behind(source, target, data, state):
    diagnosis = diagnose_move(source, target, data)
    assert diagnosis.state is state
    assert list_refused(diagnosis) == []
    assert list_advice(diagnosis) == [f"up --engine {target}"]


@pytest.mark.parametrize("source", ENGINES)
@pytest.mark.parametrize("target", ENGINES)
def test_a_file_without_journals_needs_a_recovery_on_any_engine(source, target):
    diagnosis = diagnose_move(source, target, ONLY_THE_FILE)
    assert diagnosis.state is ProjectState.FILE_ONLY
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == [f"recover --engine {target}"]


@pytest.mark.parametrize("source", HERE)
def test_a_cluster_that_has_lost_a_journal_moves_to_a_swarm_only_by_a_recovery(source):
    """A node without its journal could vote twice, so `recover` has to make new journals for all nodes."""
    diagnosis = diagnose_move(source, "swarm", JOURNALS | {"lost": (1,)})
    assert diagnosis.state is ProjectState.CANNOT_MOVE
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == ["recover --yes --engine swarm", "up --engine swarm"]


@pytest.mark.parametrize("source", HERE)
def test_if_the_swarm_has_old_journals_the_user_stays_here_or_replaces_them_by_a_recovery(source):
    diagnosis = diagnose_move(source, "swarm", JOURNALS, hosts_have_journals=True)
    assert diagnosis.state is ProjectState.TWO_CLUSTERS
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == [f"up --engine {source}", "recover --yes --engine swarm", "up --engine swarm"]


@pytest.mark.parametrize("source", HERE)
def test_not_even_a_fresh_start_replaces_another_cluster_that_runs_on_the_swarm(source):
    diagnosis = diagnose_move(source, "swarm", JOURNALS | {"has_services": True}, hosts_have_journals=True)
    assert diagnosis.state is ProjectState.IN_USE
    assert list_refused(diagnosis) == ["start", "up --fresh"]
    assert list_advice(diagnosis) == [f"up --engine {source}"]


@pytest.mark.parametrize("target", ENGINES)
def test_copies_of_journals_that_the_swarm_has_lost_need_a_recovery_on_any_engine(target):
    """Copies that were fetched from the hosts may lack later votes, so no node may vote with them."""
    diagnosis = diagnose_move("swarm", target, JOURNALS, has_only_copies=True, hosts_have_journals=False)
    assert diagnosis.state is ProjectState.CANNOT_MOVE
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == [f"recover --yes --engine {target}", f"up --engine {target}"]


@pytest.mark.parametrize("target", HERE)
@pytest.mark.parametrize(
    "directory",
    [
        pytest.param({"data": JOURNALS, "has_only_copies": True}, id="the journals were fetched earlier"),
        pytest.param({"data": ONLY_THE_FILE}, id="only the file was fetched"),
        pytest.param({"data": NOTHING}, id="nothing was fetched"),
    ],
)
def test_a_project_leaves_a_swarm_by_fetching_the_latest_messages_with_down_and_recovering_them(target, directory):
    """The hosts may have messages that were written after anything was last fetched to this machine."""
    diagnosis = diagnose_move("swarm", target, **directory, hosts_have_journals=True)
    assert diagnosis.state is ProjectState.JOURNALS_ON_HOSTS
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == [
        "up --engine swarm",
        "down --engine swarm",
        f"recover --yes --engine {target}",
        f"up --engine {target}",
    ]


@pytest.mark.parametrize("target", HERE)
def test_if_the_swarm_does_not_answer_the_user_tries_it_again_or_recovers_the_copies(target):
    diagnosis = diagnose_move("swarm", target, JOURNALS, has_only_copies=True, hosts_have_journals=None)
    assert diagnosis.state is ProjectState.JOURNALS_ON_HOSTS
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == ["up --engine swarm", f"recover --yes --engine {target}", f"up --engine {target}"]


@pytest.mark.parametrize("target", HERE)
def test_if_the_swarm_does_not_answer_and_only_the_file_was_fetched_that_is_recovered(target):
    diagnosis = diagnose_move("swarm", target, ONLY_THE_FILE, hosts_have_journals=None)
    assert diagnosis.state is ProjectState.FILE_ONLY
    assert list_refused(diagnosis) == ["start"]
    assert list_advice(diagnosis) == [f"recover --engine {target}"]
