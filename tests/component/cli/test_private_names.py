"""votesync uses a few private names of libraries. A later version that lacks them must do no harm."""

from types import SimpleNamespace

import pytest

from votesync_cli.cluster.engines.docker.images.registry_auth import tolerate_failing_helpers
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.tui.application import Application, run_app


class Failing(Application):
    def on_mount(self):
        raise LookupError("a bug")

    def run(self):
        return super().run(headless=True)


class FailingWithoutPrivateName(Failing):
    def run(self):
        super().run()
        del self._exception


def test_a_docker_client_that_keeps_its_logins_elsewhere_is_still_usable():
    api = SimpleNamespace(logins={"registry": "secret"})
    tolerate_failing_helpers(api)
    assert api.logins == {"registry": "secret"}


@pytest.mark.parametrize(("app", "error"), [(Failing, LookupError), (FailingWithoutPrivateName, RuntimeError)])
def test_the_failure_of_a_full_screen_view_is_raised(app, error, monkeypatch, capfd):
    monkeypatch.setenv("NO_COLOR", "1")  # restores it afterwards
    with pytest.raises(error):
        run_app(app, GlobalOptions())
    assert "Traceback" not in capfd.readouterr().err
