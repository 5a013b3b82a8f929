"""An engine at an ssh:// address, through a real OpenSSH server."""

import contextlib
import hashlib
import json
import os
import threading
from unittest import mock

import psutil
import pytest

from tests.support.docker_api import FakeDocker
from tests.support.sshd import HOST, ssh_server
from tests.support.waiting import until
from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.docker.ssh import ssh_command
from votesync_cli.errors import EnvironmentFault


@pytest.fixture
def fake():
    with FakeDocker() as engine:
        yield engine


@pytest.fixture
def server(fake, tmp_path):
    with ssh_server(tmp_path / "ssh", fake.host) as running, mock.patch.dict(os.environ, running.environment):
        yield running


def ssh_clients(server):
    """The ssh processes that use this server."""
    processes = psutil.process_iter(["cmdline"])
    return [process for process in processes if f"{server.directory}/ssh_config" in (process.info["cmdline"] or ())]


def test_many_requests_need_one_login_which_ends_with_the_connection(server):
    api, info = open_api(1)
    assert info["ServerVersion"] == "20.10.24"
    assert [api.containers(), api.networks()] == [[], []]
    assert server.logins == len(ssh_clients(server)) == 1
    api.close()
    until(lambda: not ssh_clients(server), "ssh has ended")


def test_a_context_may_name_the_host_and_the_socket(server, tmp_path):
    with FakeDocker() as other:
        other.on("GET", "/info", {"ServerVersion": "other"})
        meta = tmp_path / "contexts" / "meta" / hashlib.sha256(b"lab").hexdigest() / "meta.json"
        meta.parent.mkdir(parents=True)
        endpoint = {"Host": f"ssh://{HOST}{other.directory}/docker.sock", "SkipTLSVerify": False}
        meta.write_text(json.dumps({"Name": "lab", "Metadata": {}, "Endpoints": {"docker": endpoint}}), "utf-8")
        (tmp_path / "config.json").write_text('{"currentContext": "lab"}', "utf-8")
        with mock.patch.dict(os.environ, DOCKER_HOST="", DOCKER_CONFIG=str(tmp_path), HTTP_PROXY="http://127.0.0.1:1"):
            api, info = open_api(1)
        api.close()
    assert info == {"ServerVersion": "other"}


@pytest.mark.parametrize(
    ("emptied", "reason"), [("authorized_keys", "Permission denied"), ("known_hosts", "Host key verification failed")]
)
def test_a_refused_login_is_reported_in_the_words_of_ssh(server, emptied, reason):
    (server.directory / emptied).write_text("", "utf-8")
    with pytest.raises(EnvironmentFault, match=f"^Cannot connect to the Docker Engine at ssh://.*{HOST}: .*{reason}") as caught:
        open_api(1)
    assert "`ssh` logs in" in caught.value.hint


def test_an_engine_that_does_not_run_on_that_host_is_reported(server, fake):
    (fake.directory / "docker.sock").unlink()
    with pytest.raises(EnvironmentFault, match=f"^Cannot connect to the Docker Engine at ssh://.*{HOST}: ") as caught:
        open_api(1)
    assert "`docker info` works on that host" in caught.value.hint


def test_an_engine_that_hangs_times_out_and_leaves_no_process(server, fake):
    done = threading.Event()
    fake.on("GET", "/networks", lambda _: done.wait())
    api, _ = open_api(1)
    api.timeout = 0.1
    with (
        contextlib.closing(api),
        pytest.raises(EnvironmentFault, match="did not respond in time"),
        translate_sdk_errors("list"),
    ):
        api.networks()
    until(lambda: not ssh_clients(server), "ssh has ended")
    done.set()


def test_a_machine_without_ssh_is_told_so(tmp_path):
    with (
        mock.patch.dict(os.environ, DOCKER_HOST="ssh://127.0.0.1", PATH=str(tmp_path)),
        pytest.raises(EnvironmentFault, match="needs ssh, which is not installed"),
    ):
        open_api(1)


@pytest.mark.parametrize(
    ("address", "words"),
    [
        ("ssh://vm1", ["--", "vm1", "docker system dial-stdio"]),
        ("ssh://me@[::1]:2222/", ["-l", "me", "-p", "2222", "--", "::1", "docker system dial-stdio"]),
        ("ssh://vm1/my run/d.sock", ["--", "vm1", "docker --host 'unix:///my run/d.sock' system dial-stdio"]),
    ],
)
def test_only_what_the_address_says_overrides_the_configuration_of_ssh(tmp_path, address, words):
    (tmp_path / "ssh").touch(0o755)
    with mock.patch.dict(os.environ, PATH=str(tmp_path)):
        assert ssh_command(address)[4:] == words
