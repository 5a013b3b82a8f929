"""The decision on a project's state, over all combinations of what a survey can find."""

import itertools
import re
from pathlib import Path

import pytest

from votesync_cli.advice import ProjectFlags, advise_for
from votesync_cli.cluster.project.state import ORDINARY_STATES, RECOVERABLE_STATES, Intent, ProjectState, Survey, decide_state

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
            assert not survey.has_majority or survey.newer or not survey.has_journals, survey
            assert survey.file_size >= survey.compacted_bytes, survey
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
