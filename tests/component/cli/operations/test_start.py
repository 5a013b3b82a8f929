"""What `up` does only if it follows its own plan, and leaves out if Compose creates the containers."""

import contextlib
import shutil
from dataclasses import replace

import pytest

from tests.support.cli import votesync
from tests.support.memory_engine import MemoryContainers, MemoryEngine
from votesync_cli.chaos.inject import inject_fault
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.docker.compose_tool import Forecast
from votesync_cli.errors import CommandFailed, EnvironmentFault, Interrupted, TimedOut
from votesync_cli.evidence.runs import store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.up import steps
from votesync_cli.output.advice import ProjectFlags, advise_for, format_retry

each_way = pytest.mark.parametrize("is_composed", [False, True], ids=["own plan", "Compose"])


class MemoryCompose:
    """Recreates the services of a `MemoryEngine` whose settings have changed."""

    def __init__(self, engine, project):
        self.engine = engine
        self.project = project

    def forecast(self):
        outdated = frozenset(name for name, service in self.engine.services.items() if service.config_hash == "old")
        return Forecast(outdated, recreated=outdated)

    def check_networks(self, forecast):
        pass

    def map_exits(self, names):
        return {}

    def stop(self, names):
        for name in names:
            self.engine.stop(self.project, name)

    def up(self, names, forced, planned, timeout):
        for name in names:
            self.engine.create(self.project, self.project.service(name))


class ComposedContainers(MemoryContainers):
    def choose_compose(self, project, has_composed):
        return MemoryCompose(self.engine, project)


class DockerInMemory(MemoryEngine):
    name = "docker"

    def make_outdated(self):
        self.services = {name: replace(service, config_hash="old") for name, service in self.services.items()}


@pytest.fixture
def engine(tmp_path, monkeypatch, is_composed):
    engine = DockerInMemory()
    engine.containers = ComposedContainers(engine) if is_composed else None
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(steps, "open_engine", lambda *_: contextlib.nullcontext(engine))
    return engine


def up(**options):
    return steps.start_cluster(GlobalOptions(engine="local"), {"nodes": 3}, **options)


@each_way
def test_only_the_own_plan_refuses_an_update_while_a_node_cannot_answer(engine, is_composed):
    up()
    engine.make_outdated()
    engine.services["cluster_sync_3"] = replace(engine.services["cluster_sync_3"], problem="vm3 cannot be reached.")
    with contextlib.nullcontext() if is_composed else pytest.raises(CommandFailed, match="would not come back"):
        up()
    assert (engine.services["cluster_sync_1"].config_hash != "old") is is_composed


@pytest.mark.parametrize("is_composed", [False])
@pytest.mark.parametrize("deleted", [".votesync", ".votesync/data"])
def test_a_new_cluster_keeps_no_service_and_no_run_of_a_deleted_one(engine, deleted, progress):
    project = up().project
    for name, service in engine.services.items():
        engine.services[name] = replace(service, state="exited", exit_code=0, started_at=1.0)
    shutil.rmtree(project.shared_dir)
    shutil.rmtree(project.directory / deleted)
    up()
    assert len([line for line in progress if line.startswith("Recreating")]) == 6
    assert store.current_run(project).continues == ""


@each_way
def test_only_the_own_plan_heals_the_faults_before_an_update(engine, is_composed, progress):
    project = up().project
    inject_fault(engine, project, ["cut", "2"], None, None)
    engine.make_outdated()
    up()
    assert any(line.startswith("Healing the fault") for line in progress) is not is_composed


@each_way
def test_only_the_own_plan_looks_for_the_cause_of_a_failure_in_the_data(engine, is_composed, tmp_path):
    def write_file_without_journals(project):
        project.output.write_text("Container 0 \nMensagem: client 0 time: 1 - message: 1\n", "utf-8")

    engine.prepare = write_file_without_journals
    engine.leader = None
    with pytest.raises(TimedOut) as caught:
        up(timeout=1.0)
    assert ("output.txt" in caught.value.hint) is not is_composed
    assert engine.services == {}


@pytest.mark.parametrize("is_composed", [False])
@pytest.mark.parametrize(
    ("exit_code", "switch", "repeated"),
    [(1, "--rollback", "up --nodes 3 --fresh"), (1, "--no-rollback", "up"), (4, "--rollback", "up --fresh")],
)
def test_a_failed_up_advises_the_options_that_have_had_no_lasting_effect(engine, tmp_path, exit_code, switch, repeated):
    engine.after_create = lambda service: ServiceState(service.name, service.role, service.id, "exited", exit_code=exit_code)
    done = votesync(tmp_path, "up", "--nodes", "3", "--fresh", switch, "--engine", "local", code=exit_code)
    assert f"run `votesync {repeated} --engine local` again" in done.stderr


@pytest.mark.parametrize("is_composed", [False])
def test_a_failed_fresh_start_is_not_blamed_on_the_data_that_its_rollback_puts_back(engine, tmp_path):
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data/output.txt").write_text("Container 0 \nMensagem: client 0 time: 1 - message: 1\n", "utf-8")
    engine.leader = None
    with pytest.raises(TimedOut) as caught:
        up(timeout=1.0, fresh=True)
    assert "output.txt" not in caught.value.hint


@pytest.mark.parametrize("is_composed", [False])
def test_a_mount_that_may_not_be_created_fails_the_start_and_stays_missing(engine, tmp_path):
    mount = "{type: bind, source: ./settings.json, target: /settings.json, bind: {create_host_path: false}}"
    (tmp_path / "compose.override.yml").write_text(f"services: {{cluster_sync_2: {{volumes: [{mount}]}}}}", "utf-8")
    votesync(tmp_path, "generate", "--nodes", "3")
    with pytest.raises(EnvironmentFault, match=r"cluster_sync_2 mounts settings\.json with `create_host_path: false`"):
        up()
    assert (engine.calls, (tmp_path / "settings.json").exists()) == ([], False)
    (tmp_path / "settings.json").touch()
    assert len(up().nodes) == 3


@pytest.mark.parametrize("is_composed", [False])
@pytest.mark.parametrize("is_outdated", [False, True])
def test_a_rollback_restores_the_file_only_if_the_services_are_as_before(engine, is_outdated):
    file = up().project.file
    text = file.read_text("utf-8")
    node = engine.services["cluster_sync_2"]
    engine.services["cluster_sync_2"] = replace(node, state="exited", config_hash="old" if is_outdated else node.config_hash)
    engine.faults["create client_4"] = KeyboardInterrupt()
    with pytest.raises(Interrupted):
        steps.start_cluster(GlobalOptions(engine="local"), {"clients": 4})
    assert (file.read_text("utf-8") != text) is is_outdated


def test_advice_that_continues_the_data_does_not_get_the_options_of_a_failed_up():
    with advise_for(ProjectFlags(retry_after_start=("--nodes 3", "--fresh"))):
        assert format_retry("up --no-wait", has_started=True) == "`votesync up --no-wait --nodes 3 --fresh`"
        assert format_retry("up --nodes 2", has_started=True) == "`votesync up --nodes 2`"
