"""To look at a project with `live` changes none of its services."""

import pytest

from tests.support.printing_nodes import COMPOSE, ROUNDS, start_project
from votesync_cli.evidence.runs import recorder
from votesync_cli.live import network


@pytest.mark.parametrize("exit_code", [pytest.param(1, id="they have crashed"), pytest.param(143, id="they were stopped")])
def test_nodes_that_have_ended_are_shown_and_not_started_again(tmp_path, monkeypatch, exit_code):
    lab = start_project(tmp_path, monkeypatch, COMPOSE)
    lab.change_all(state="exited", exit_code=exit_code)
    monkeypatch.setattr(network, "serve_page", lambda *_: None)
    assert "Watch and act" in lab.run("live", "--no-open")
    assert lab.calls == []


def test_a_hand_written_project_that_is_down_shows_its_last_run(tmp_path, monkeypatch):
    lab = start_project(tmp_path, monkeypatch, COMPOSE)
    recorder.ensure_open_run(lab.project, lab.name)
    lab.write(ROUNDS)
    lab.remove_all()
    monkeypatch.setattr(network, "serve_page", lambda *_: None)
    assert "Reading its recorded run" in lab.run("live", "--no-open")
    assert lab.calls == []


def test_a_hand_written_project_that_has_never_run_is_not_started(tmp_path, monkeypatch):
    lab = start_project(tmp_path, monkeypatch, COMPOSE)
    lab.services.clear()
    assert "votesync test" in lab.run("live", "--no-open", code=3)
    assert lab.calls == []
