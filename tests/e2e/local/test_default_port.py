"""Hand-written nodes that declare no port or no protocol: commands look at what listens, and do them no harm."""

import json

import pytest

from tests.e2e.workspace import Workspace
from tests.support.waiting import LIMIT, until
from votesync_cli.cluster.engines import node_status, open_ports
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.global_options import GlobalOptions

NODE = """\
import os, socket, threading
while not os.path.exists("listen"):
    threading.Event().wait(0.05)
server = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
threading.Event().wait()
"""


SERVER = """\
import json, os, socket, threading
def handle(connection):
    with connection:
        request = connection.recv(1024)
        with open("requests", "ab") as file:
            file.write(request)
        {answer}
server = socket.create_server(("127.0.0.1", {port}))
while True:
    threading.Thread(target=handle, args=server.accept()[:1]).start()
"""

SERVE = """\
import itertools, json
def serve(connection, request):
    for line in itertools.chain(request.splitlines(), connection.makefile("rb")):
        asked = json.loads(line)
        reply = {"ok": True, "session": asked.get("session"), "seq": asked.get("seq"), "last_seq": 0, "role": "leader"}
        connection.sendall(json.dumps(reply).encode() + b"\\n")
"""


def make_workspace(tmp_path, program, names="a", **sections):
    workspace = Workspace(tmp_path / "lab")
    keys = {"build": ".", "command": "python3 node.py", "volumes": ["./shared_data:/shared"]}
    peers = ",".join(f"{number}={name}:{6000 + number}" for number, name in enumerate(names))
    services = {name: {**keys, "environment": {"ID": str(number), "PEERS": peers}} for number, name in enumerate(names)}
    (workspace.directory / "compose.yml").write_text(json.dumps({"services": services, **sections}), "utf-8")
    (workspace.directory / "node.py").write_text(program, "utf-8")
    return workspace


def test_up_waits_for_the_default_port_until_its_time_is_over(tmp_path):
    workspace = make_workspace(tmp_path, NODE)
    try:
        with workspace.begin("up", "--engine", "local") as process:
            assert any("it listens on no port" in line for line in process.stderr)
            (workspace.directory / "listen").touch()
            assert process.wait(LIMIT) == 0
        workspace.cli("kill", "a")
        (workspace.directory / "listen").unlink()
        workspace.cli("up", "--no-wait")
        assert "Nothing listens for clients in a" in workspace.cli("up", "--timeout", "1").stderr
    finally:
        workspace.cli("down")


def test_nodes_without_a_port_may_finish_but_not_fail(tmp_path):
    workspace = make_workspace(tmp_path, "raise SystemExit(3)", "ab")
    try:
        assert "exited with exit code 3" in workspace.cli("up", "--engine", "local", code=1).stderr
        (workspace.directory / "node.py").write_text("", "utf-8")
        finished = workspace.cli("up", "--engine", "local")
        assert "a, b finished with exit code 0" in finished.stderr
        assert "engine, but all nodes have ended." in finished.stdout
        assert "votesync kill" not in finished.stdout
    finally:
        workspace.cli("down")


def test_a_port_that_was_only_found_is_shown_and_gets_no_request(tmp_path):
    program = SERVER.format(answer="", port=0).replace(
        "while True", 'print(server.getsockname()[1], file=open("port", "w"))\nwhile True'
    )
    workspace = make_workspace(tmp_path, program)
    try:
        workspace.cli("up", "--engine", "local")
        assert workspace.rows("status")[0]["healthy"]
        port = until(lambda: (workspace.directory / "port").read_text("ascii").strip(), "the node names its port")
        assert workspace.rows("ps")[0]["client_address"] == f"127.0.0.1:{port}"
        with open_project(GlobalOptions(file=workspace.directory / "compose.yml")) as (engine, project):
            assert engine.observe(project)[0].is_address_assumed  # a plain listing, as `wait` repeats it, reads no sockets
        assert f"it has no PORT, and it listens on {port}" in workspace.cli("send", "--timeout", "1", "hello", code=1).stderr
        assert not (workspace.directory / "requests").exists()
    finally:
        workspace.cli("down")


@pytest.mark.parametrize(
    ("answer", "sign"),
    [('connection.sendall(b"WAIT")', "answered 'WAIT'"), ('json.loads(request)["ts"]', "b | KeyError: 'ts'")],
)
def test_send_warns_of_another_protocol_and_succeeds_once_the_nodes_speak_ours(tmp_path, answer, sign):
    answer = f'serve(connection, request) if os.path.exists("elected") else {answer}'
    workspace = make_workspace(tmp_path, SERVE + SERVER.format(answer=answer, port='int(os.environ["PORT"])'), "ab")
    try:
        workspace.cli("up", "--engine", "local")
        with workspace.begin("send", "--timeout", str(LIMIT), "hello") as process:
            assert any(sign in line for line in process.stderr)
            (workspace.directory / "elected").touch()
            assert process.wait(LIMIT) == 0
    finally:
        workspace.cli("down")


@pytest.mark.parametrize("words", [("send", "hello"), ("kill", "leader"), ("bench", "--clients", "1", "--for", "1s")])
def test_a_command_that_needs_the_port_for_clients_waits_for_it_where_up_has_not(tmp_path, monkeypatch, words):
    peer_port = 'import os, socket\npeers = socket.socket(type=socket.SOCK_DGRAM)\npeers.bind(("127.0.0.1", 0))\n'
    wait = NODE.partition("server =")[0]
    server = SERVER.format(answer="serve(connection, request)", port='int(os.environ["PORT"])')
    workspace = make_workspace(tmp_path, peer_port + wait + SERVE + server)
    try:
        workspace.cli("up", "--engine", "local")
        for module in node_status, open_ports:
            monkeypatch.setattr(module, "EXPECTED_PORT_SECONDS", LIMIT)
        listen = workspace.directory / "listen"  # the node opens its port only after the command has said that it waits
        monkeypatch.setattr(node_status, "print_progress", listen.write_text)
        workspace.cli(*words)
        assert listen.read_text("utf-8").startswith("Waiting for a port for clients in a.")
    finally:
        workspace.cli("down")


def test_send_stops_at_the_first_answer_of_a_node_that_is_declared_to_speak_text(tmp_path):
    answer = 'if os.environ["ID"] == "0": connection.sendall(b"committed")'
    program = SERVER.format(answer=answer, port='int(os.environ["PORT"])')
    workspace = make_workspace(tmp_path, program, "ab", **{"x-votesync": {"node_protocol": "text"}})
    try:
        workspace.cli("up", "--engine", "local")
        said = workspace.cli("send", "hello", code=1).stderr
        assert "answered 'committed'" in said
        assert "may have written the request" in said
    finally:
        workspace.cli("down")


def test_send_without_a_majority_advises_the_command_that_brings_it_back(tmp_path):
    workspace = Workspace(tmp_path / "lab")
    try:
        workspace.cli("up", "--engine", "local", "--nodes", "2", "--clients", "0")
        for fault, remedy in ("kill", "start"), ("pause", "unpause"):
            workspace.cli(fault, "1")
            for options in ("--timeout", "1"), ("--node", "1", "--no-failover"):
                said = workspace.cli("send", *options, "hello", code=1).stderr
                assert f"`votesync {remedy} 1`" in said
                assert "recover" not in said
            workspace.cli(remedy, "1")
        workspace.cli("send", "hello")
    finally:
        workspace.cli("down")


def test_up_names_fresh_if_the_file_continues_an_earlier_run(tmp_path):
    workspace = make_workspace(tmp_path, "", "ab")
    output = workspace.directory / "shared_data/output.txt"
    output.parent.mkdir(exist_ok=True)
    output.write_text("earlier\n", "utf-8")
    try:
        summary = workspace.cli("up", "--engine", "local").stdout
        assert "output.txt continues an earlier run" in summary
        assert "`votesync up --fresh --engine local`" in summary
        assert "earlier run" not in workspace.cli("up", "--fresh", "--engine", "local").stdout
        workspace.cli("down")
        output.write_text("earlier\n", "utf-8")
        (workspace.directory / "node.py").write_text(f"open({str(output)!r}, 'w').write('another, longer text')", "utf-8")
        assert "earlier run" not in workspace.cli("up", "--engine", "local").stdout
    finally:
        workspace.cli("down")
