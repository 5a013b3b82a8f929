"""To look at a project with `live` changes none of its services."""

import pytest

from tests.support.printing_nodes import COMPOSE, start_project
from votesync_cli.live import network


@pytest.mark.parametrize("exit_code", [pytest.param(1, id="they have crashed"), pytest.param(143, id="they were stopped")])
def test_nodes_that_have_ended_are_shown_and_not_started_again(tmp_path, monkeypatch, exit_code):
    lab = start_project(tmp_path, monkeypatch, COMPOSE)
    lab.change_all(state="exited", exit_code=exit_code)
    monkeypatch.setattr(network, "serve_page", lambda *_: None)
    assert "Watch and act" in lab.run("live", "--no-open")
    assert lab.calls == []
