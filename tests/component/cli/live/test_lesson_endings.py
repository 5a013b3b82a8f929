"""A lesson undoes its faults however it ends, and says why it refuses a click."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from votesync_cli.demo.scenarios import VERIFY_STEP
from votesync_cli.demo.steps import Command, ScenarioStep
from votesync_cli.errors import CommandFailed
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live import lesson as lesson_module
from votesync_cli.live.hub import EventHub
from votesync_cli.live.lesson import LessonRunner

KILL = ScenarioStep("A node is killed.", (Command("votesync kill 1"),), "It is down.")


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A lesson whose commands end with `exit_code`, and the `actions` that it has asked for."""
    lab = SimpleNamespace(actions=[], exit_code=0)
    monkeypatch.setattr(lesson_module, "LOG_DELAY", 0)
    monkeypatch.setattr(lesson_module, "plan_lesson", lambda *_, **__: [KILL, replace(KILL), VERIFY_STEP])
    monkeypatch.setattr(lesson_module, "run_command", lambda *_: (lab.exit_code, "", []))
    monkeypatch.setattr(lesson_module, "run_action", lambda _, action, __: lab.actions.append(action))
    project = SimpleNamespace(output=tmp_path / "output.txt", file=tmp_path / "compose.yml", clients=())
    feed = SimpleNamespace(state=SimpleNamespace(decided=0), end=0)
    lab.lesson = LessonRunner(GlobalOptions(), SimpleNamespace(project=project, feed=feed, last_published_round=0), EventHub())
    lab.lesson.control("start", "vote")
    return lab


@pytest.mark.parametrize(
    ("end", "action"),
    [
        pytest.param(lambda lesson: lesson.control("end"), "recover", id="the button End"),
        pytest.param(lambda lesson: lesson.control("start", "vote"), "recover", id="another lesson"),
        pytest.param(lambda lesson: lesson.close(starts_nodes=True), "recover", id="live ends"),
        pytest.param(lambda lesson: lesson.close(starts_nodes=False), "heal", id="up begins a new run"),
    ],
)
def test_each_ending_undoes_the_faults_once(lab, end, action):
    lab.lesson.control("do")
    end(lab.lesson)
    assert lab.actions == [action]
    lab.lesson.close(starts_nodes=True)
    assert lab.actions == [action]


def test_a_step_that_fails_undoes_the_faults_without_a_click(lab):
    lab.exit_code = 1
    lab.lesson.control("do")
    assert lab.actions == ["recover"]


def test_a_lesson_that_has_broken_nothing_heals_nothing(lab):
    lab.lesson.control("end")
    assert lab.actions == []


def test_a_click_from_a_tab_that_is_behind_is_refused_with_the_reason(lab):
    lab.lesson.control("do")
    with pytest.raises(CommandFailed, match="no longer at this step"):
        lab.lesson.control("do")
