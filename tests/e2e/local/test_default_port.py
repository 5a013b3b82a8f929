"""`up` waits for a hand-written node that has no PORT, but does not insist that it listens."""

import json

from tests.e2e.workspace import Workspace
from tests.support.waiting import LIMIT

NODE = """\
import os, socket, threading
while not os.path.exists("listen"):
    threading.Event().wait(0.05)
server = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
threading.Event().wait()
"""


def test_up_waits_for_the_default_port_until_its_time_is_over(tmp_path):
    workspace = Workspace(tmp_path / "lab")
    keys = {"build": ".", "command": "python3 node.py", "volumes": ["./shared_data:/shared"]}
    services = {"a": {**keys, "environment": {"ID": "0", "PEERS": "0=a:6000"}}}
    (workspace.directory / "compose.yml").write_text(json.dumps({"services": services}), "utf-8")
    (workspace.directory / "node.py").write_text(NODE, "utf-8")
    try:
        with workspace.begin("up", "--engine", "local") as process:
            assert any("does not listen on its default port" in line for line in process.stderr)
            (workspace.directory / "listen").touch()
            assert process.wait(LIMIT) == 0
        workspace.cli("kill", "a")
        (workspace.directory / "listen").unlink()
        workspace.cli("up", "--no-wait")
        assert "Nothing listens for clients in a" in workspace.cli("up", "--timeout", "1").stderr
    finally:
        workspace.cli("down")
