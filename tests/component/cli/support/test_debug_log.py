"""What VOTESYNC_DEBUG=1 logs, and what it keeps out."""

import io
import re
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from docker.errors import NotFound

from tests.support.cli import votesync
from votesync_cli.cluster.engines.docker.logged_client import LoggedClient, describe_url
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.progress import is_progress_on_terminal
from votesync_cli.support.debug_log import hold_debug_log, suppress_and_log
from votesync_cli.support.programs import command_output, run_program, start_program

SECRET = "planted"
HEX = "0123456789abcdef" * 4


@pytest.fixture
def read_log(monkeypatch, capsys):
    """Turns the log on. Returns its new lines without times and places, after checking that they have no secret."""
    monkeypatch.setenv("VOTESYNC_DEBUG", "1")

    def read():
        printed = capsys.readouterr()
        assert printed.out == ""
        assert SECRET not in printed.err
        return re.sub(r"debug: [\d:.]+ | (after \d+ ms|from \S+:\d+) \(.*\)", "", printed.err).splitlines()

    return read


def test_programs_are_logged_without_arguments_variables_and_output(read_log, tmp_path):
    command = [sys.executable, "-c", f"print('{SECRET}'); raise SystemExit(3)", f"--token={SECRET}"]
    with pytest.raises(subprocess.CalledProcessError):
        run_program(command, input=SECRET, text=True, capture_output=True, check=True)
    with start_program(["sh", "-c", "echo $KEY"], env={"KEY": SECRET}, stdout=subprocess.PIPE) as process:
        process.communicate()
    assert command_output([str(tmp_path / SECRET), "version"]) == ""
    assert [line.replace("python3", "python") for line in read_log()][:4] == [
        "program python -c *: exit code 3",
        "program sh -c *: started",
        "program sh -c *: exit code 0",
        "program * version: FileNotFoundError ENOENT",
    ]


def test_a_request_is_logged_without_its_query_body_and_answer(read_log):
    class Engine(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_error(404, SECRET)

        def log_message(self, *_):
            """Keep stderr for the debug log."""

    with HTTPServer(("127.0.0.1", 0), Engine) as server, LoggedClient(f"tcp://127.0.0.1:{server.server_port}", "1.41") as api:
        threading.Thread(target=server.handle_request, daemon=True).start()
        api.trust_env = False
        api.headers["X-Registry-Auth"] = SECRET
        with pytest.raises(NotFound):
            api.create_container(SECRET, SECRET, name=SECRET, environment={"KEY": SECRET})
    assert read_log() == ["request POST /containers/create: 404"]


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        (f"/v1.41/containers/{HEX}/stop?t=1", "/containers/0123456789ab/stop"),
        (f"/v1.41/images/sha256:{HEX}/json", "/images/0123456789ab/json"),
        (f"/v1.41/images/{SECRET}/{HEX}/json", "/images/*/json"),
        (f"/v1.41/secrets/{HEX}", "/secrets/*"),
        (f"/build?buildargs={SECRET}", "/build"),
    ],
)
def test_a_path_keeps_only_fixed_words_and_ids(path, shown):
    assert describe_url(f"https://user:{SECRET}@engine{path}") == shown


def test_errors_are_logged_without_their_text_and_repeats_are_counted(read_log):
    for _ in range(150):
        with suppress_and_log(ValueError):
            int(SECRET)
    with pytest.raises(KeyError), suppress_and_log(ValueError):
        raise KeyError(SECRET)
    line = "suppressed ValueError"
    assert read_log() == [*[line] * 9, f"{line}, 10 times so far", f"{line}, 100 times so far"]


@pytest.mark.parametrize("value", ["", "0", "false"])
def test_nothing_is_logged_when_it_is_off(read_log, monkeypatch, tmp_path, value):
    monkeypatch.setenv("VOTESYNC_DEBUG", value)
    command_output([str(tmp_path / "missing")])
    assert read_log() == []


def test_lines_wait_for_the_end_of_a_full_screen_view(read_log):
    with hold_debug_log():
        run_program(["sh", "-c", ":"])
        assert read_log() == []
    assert read_log() == ["program sh -c *: exit code 0"]


@pytest.mark.parametrize(("value", "redraws"), [("0", True), ("1", False)])
def test_no_display_redraws_over_the_log(monkeypatch, value, redraws):
    class Terminal(io.StringIO):
        def isatty(self):
            return True

    monkeypatch.setenv("VOTESYNC_DEBUG", value)
    monkeypatch.setenv("TERM", "xterm")
    for name in "stdin", "stdout", "stderr":
        monkeypatch.setattr(sys, name, Terminal())
    assert GlobalOptions().can_redraw == is_progress_on_terminal() == redraws
    assert GlobalOptions().interactive


def test_the_log_of_a_cluster_has_no_token_key_value_or_message(tmp_path):
    def run(*words):
        variables = {"VOTESYNC_DEBUG": "1", "COMPOSE_PROJECT_NAME": f"{SECRET}-name"}
        return votesync(tmp_path, "--engine", "local", *words, **variables).stderr

    (tmp_path / ".env").write_text(f"PASSWORD={SECRET}-value\n")
    (tmp_path / "compose.override.yml").write_text("services: {cluster_sync_1: {environment: [KEY=$PASSWORD]}}\n")
    try:
        printed = run("up", "--nodes", "3", "--clients", "0", "--tls") + run("send", f"{SECRET} message")
        tokens = [file.read_text() for file in tmp_path.glob(".votesync/tls/*/*token")]
        keys = [file.read_text() for file in tmp_path.glob(".votesync/tls/*/key.pem")]
    finally:
        printed_by_down = run("down")
    log = "\n".join(re.findall("debug: .*", printed + printed_by_down))
    assert re.search(r"program .*: exit code 0 after \d+ ms \(cluster.engines.local.lifecycle:\d+\)", log)
    assert "suppressed " in log
    assert tokens
    assert keys
    secrets = [SECRET, str(tmp_path), *re.findall(r"\S{16,}", " ".join([*tokens, *keys]))]
    assert [secret for secret in secrets if secret in log] == []
