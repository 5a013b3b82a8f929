"""Settings for all tests, however they are started."""

import gc
import os
import signal
import subprocess
import sys
import tempfile

import pytest
from hypothesis import HealthCheck, Phase, settings

from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.progress import redirect_progress

# A failed assertion in a shared helper shows its values too. This has to come before the first import from there.
pytest.register_assert_rewrite("tests.support")

# The time for an example depends on the load of the machine, so neither running nor generating it has a deadline.
settings.register_profile("votesync", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("votesync")
# For a mutant, any failing example will do, and the search for the smallest one can take minutes.
settings.register_profile("mutants", settings.get_profile("votesync"), phases=[Phase.explicit, Phase.generate])

# Tests build millions of objects without cycles, such as events and syntax trees, which each garbage collection would search.
gc.set_threshold(50_000)

os.environ.pop("COLUMNS", None)  # workers have it, and it would be the width of every output

# Many images set this. Every Python that a test starts would then compile all that it imports again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# A shell ignores SIGINT in background jobs, and programs inherit that, which would break the tests of Ctrl-C.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
# `nohup` does the same with SIGHUP. A handler that does nothing protects this process too, but is not inherited.
if sys.platform != "win32" and signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


def pytest_collection_modifyitems(items):
    """Tests that share a fixture of their module stay with one worker; every other test goes to whichever worker is free."""
    for item in items:
        assert isinstance(item, pytest.Function)
        fixtures = item._fixtureinfo.name2fixturedefs.values()  # pytest has no public name for it
        if any(definitions[-1].scope == "module" for definitions in fixtures) and not item.get_closest_marker("xdist_group"):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


def pytest_collection_finish():
    """Exclude the modules and the collected tests from garbage collection, since they live until the end."""
    gc.freeze()


def unavailable(reason):
    """Skip a test that needs Docker, or fail it where Docker is required."""
    if os.environ.get("VOTESYNC_REQUIRE_DOCKER") == "1":
        pytest.fail(f"VOTESYNC_REQUIRE_DOCKER=1, but {reason}")
    pytest.skip(reason)


@pytest.fixture(scope="session")
def engine():
    """The engine of this machine; without one, these tests are skipped, or fail if one is required."""
    from tests.support.waiting import LIMIT
    from votesync_cli.cluster.engines.docker.engine import DockerEngine

    try:
        docker = DockerEngine.connect(LIMIT)
    except EnvironmentFault as error:
        unavailable(error.message)
    yield docker
    docker.close()


@pytest.fixture(scope="session")
def base_image(engine):
    """An image with Python that is on this machine."""
    for name in filter(None, (os.environ.get("VOTESYNC_BASE_IMAGE"), "votesync-base:3.15", "python:3.15-slim")):
        if subprocess.run(["docker", "image", "inspect", name], capture_output=True, check=False).returncode == 0:
            return name
    unavailable("no image with Python is on this machine: set VOTESYNC_BASE_IMAGE")
    return None


@pytest.fixture
def progress():
    """The lines of progress that the test has caused so far."""
    lines = []
    with redirect_progress(lines.append):
        yield lines


@pytest.fixture(autouse=True, scope="session")
def _separate_inner_pytest(tmp_path_factory):
    """A pytest that a test starts would otherwise delete the directories of earlier runs of the suites, which takes minutes."""
    tmp_path_factory.getbasetemp()  # this run keeps the usual place
    with tempfile.TemporaryDirectory() as root, pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTEST_DEBUG_TEMPROOT", root)
        yield


@pytest.fixture(autouse=True, scope="session")
def _separate_keys(tmp_path_factory):
    """The keys of the tests' clusters would otherwise stay in the home directory."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        yield


@pytest.fixture
def current_compose(monkeypatch):
    """Lets votesync find a Compose 2 or later, also on a machine whose own is older."""
    from tests.compose.real import require_compose

    if directory := os.path.dirname(require_compose()[0]):
        monkeypatch.setenv("PATH", directory, prepend=os.pathsep)
