"""The decision on a project's state, over all combinations of what a survey can find."""

import itertools
import re
from pathlib import Path

import pytest

from votesync_cli.advice import ProjectFlags, advise_for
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
FILE = {"file_size": 100}
HERE = "docker", "local"
RECOVER = "recover --yes --engine TO", "up --engine TO"
FETCH = "up --engine swarm", "down --engine swarm"
# The directory's data, whether its journals are copies, whether the swarm has journals, the state, and the advised commands.
WITHOUT_CHANGE = {
    "journals, also after recover": (JOURNALS, False, False, ProjectState.STOPPED, None),
    "only the file": (FILE, False, False, ProjectState.FILE_ONLY, ("recover --engine TO",)),
    "nothing": ({}, False, False, ProjectState.NEW, None),
}
TO_HOSTS = WITHOUT_CHANGE | {
    "a lost journal": (JOURNALS | {"lost": (1,)}, False, False, ProjectState.CANNOT_MOVE, RECOVER),
    "old journals there": (JOURNALS, False, True, ProjectState.TWO_CLUSTERS, ("up --engine FROM", *RECOVER)),
    "a running cluster there": (JOURNALS | {"has_services": True}, False, True, ProjectState.IN_USE, ("up --engine FROM",)),
}
TO_OTHER_HOSTS = WITHOUT_CHANGE | {"copies of lost journals": (JOURNALS, True, False, ProjectState.CANNOT_MOVE, RECOVER)}
FROM_HOSTS = TO_OTHER_HOSTS | {
    "copies": (JOURNALS, True, True, ProjectState.JOURNALS_ON_HOSTS, (*FETCH, *RECOVER)),
    "a copy of the file": (FILE, False, True, ProjectState.JOURNALS_ON_HOSTS, (*FETCH, *RECOVER)),
    "no copy": ({}, False, True, ProjectState.JOURNALS_ON_HOSTS, (*FETCH, *RECOVER)),
    "copies, no answer": (JOURNALS, True, None, ProjectState.JOURNALS_ON_HOSTS, (FETCH[0], *RECOVER)),
    "the file, no answer": (FILE, False, None, ProjectState.FILE_ONLY, ("recover --engine TO",)),
}
MOVES = [
    pytest.param(source, target, case, id=f"{source} to {target}, {name}")
    for sources, targets, cases in (
        (HERE, HERE, WITHOUT_CHANGE),
        (HERE, ["swarm"], TO_HOSTS),
        (["swarm"], HERE, FROM_HOSTS),
        (["swarm"], ["swarm"], TO_OTHER_HOSTS),
    )
    for source, target, (name, case) in itertools.product(sources, targets, cases.items())
]


@pytest.mark.parametrize(("source", "target", "case"), MOVES)
def test_messages_follow_a_project_to_any_engine_or_it_is_refused(source, target, case):
    data, has_only_copies, hosts_have_journals, state, commands = case
    change = EngineChange(
        is_to_hosts=target == "swarm",
        local_engine=next(engine for engine in (target, source, "docker") if engine in HERE),
        hosts_have_journals=hosts_have_journals,
        has_only_copies=has_only_copies,
    )
    survey = Survey(name="lab", nodes=3, available=3, engine_change=change if "swarm" in (source, target) else None, **data)
    with advise_for(ProjectFlags(engine=target)):
        diagnosis = decide_state(survey)
    assert diagnosis.state is state
    assert diagnosis.prevents(Intent.START) == (commands is not None)
    assert diagnosis.prevents(Intent.DISCARD) == (state is ProjectState.IN_USE), "--fresh starts empty"
    advised = re.findall("`votesync ([^`]+)`", diagnosis.next_step.partition("To start over")[0])
    assert advised == [each.replace("FROM", source).replace("TO", target) for each in commands or ["up --engine TO"]]
