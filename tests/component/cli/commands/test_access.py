"""The addresses that `votesync access` gives to clients on other machines, and which clusters let everybody read."""

import contextlib

import pytest

from tests.e2e.workspace import Workspace
from tests.support.local_projects import node, project
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project.services import Port
from votesync_cli.commands.access import _make_stdout_private
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.client_access import list_access_addresses


def test_a_stopped_container_is_listed_where_it_will_be_published(tmp_path):
    made = project(tmp_path, *[node(tmp_path, each, ports=(Port(5000, 5900 + each, "0.0.0.0"),)) for each in range(2)])
    observed = [
        ServiceState("cluster_sync_1", "node", 0, "running", client_address="127.0.0.1:5900"),
        ServiceState("cluster_sync_2", "node", 1, "exited"),
        ServiceState("client_1", "client", 0, "running"),
    ]
    assert dict(list_access_addresses(made, observed, "lab", is_open=True)) == {"0": "lab:5900", "1": "lab:5901"}


def test_a_node_whose_port_the_engine_chooses_is_left_out_while_it_is_stopped(tmp_path):
    made = project(tmp_path, node(tmp_path, 0, ports=(Port(5000, 0),)), node(tmp_path, 1))
    observed = [ServiceState(f"cluster_sync_{each + 1}", "node", each, "exited") for each in range(2)]
    assert dict(list_access_addresses(made, observed, None, is_open=True)) == {}


def test_the_file_that_gets_the_token_is_closed_to_others(tmp_path):
    for name, before, mode in ("new", "", 0o600), ("log", "earlier lines", 0o644):
        (tmp_path / name).write_text(before)
        (tmp_path / name).chmod(0o644)
        with (tmp_path / name).open("a") as out, contextlib.redirect_stdout(out):
            _make_stdout_private()
        assert (tmp_path / name).stat().st_mode & 0o777 == mode


@pytest.mark.parametrize(
    ("words", "override", "open_reads"),
    [
        ((), "", "1"),
        (("--tls",), "", None),
        (("--listen", "0.0.0.0", "--insecure"), "", None),
        ((), 'ports: ["5000:5000"]', None),
        (("--listen", "0.0.0.0", "--insecure"), 'environment: {OPEN_READS: "1"}', "1"),
    ],
)
def test_invariant_114_reads_without_a_token_are_for_this_machine_unless_the_operator_says_so(
    tmp_path, words, override, open_reads
):
    workspace = Workspace(tmp_path / "lab")
    if override:
        (workspace.directory / "compose.override.yml").write_text(f"services:\n  cluster_sync_1:\n    {override}\n")
    workspace.cli("generate", "--engine", "local", "--nodes", "1", *words)
    with contextlib.chdir(workspace.directory):
        nodes = read_project(GlobalOptions()).nodes
    assert nodes[0].environment.get("OPEN_READS") == open_reads
