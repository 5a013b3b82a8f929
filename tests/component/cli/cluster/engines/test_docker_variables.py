"""votesync reaches the engine that the docker command reaches (`cli/flags/options.go`), and any that the SDK would reach."""

import contextlib
import hashlib
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
from http.server import ThreadingHTTPServer

import pytest

from tests.support.docker_api import Exchange, FakeDocker
from tests.support.ports import free_port
from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.contexts import find_endpoint
from votesync_cli.errors import EnvironmentFault

pytestmark = [
    pytest.mark.skipif(not shutil.which("openssl"), reason="openssl makes the certificates"),
    pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning"),
]


@pytest.fixture(scope="module")
def places(tmp_path_factory):
    """The directories that the tests name: with all certificates, with only the authority's, with others, and with none."""
    directories = {name: tmp_path_factory.mktemp(name) for name in ("all", "authority", "other", "none")}
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out ca.pem -subj /CN=engine"
    )
    for directory in directories["all"], directories["other"]:
        words = [*command.split(), "-addext", "subjectAltName=IP:127.0.0.1"]
        subprocess.run(words, cwd=directory, capture_output=True, check=True)
        shutil.copy(directory / "ca.pem", directory / "cert.pem")
    shutil.copy(directories["all"] / "ca.pem", directories["authority"])
    return directories


@contextlib.contextmanager
def serve_over_tcp(fake, certificates=None):
    with ThreadingHTTPServer(("127.0.0.1", 0), Exchange) as server:
        server.fake = fake
        if certificates is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield f"tcp://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(scope="module")
def engines(places):
    with FakeDocker() as fake, serve_over_tcp(fake) as plain, serve_over_tcp(fake, places["all"]) as tls:
        yield {"socket": fake.host, "plain": plain, "tls": tls}


@pytest.fixture
def set_variables(places, tmp_path, monkeypatch):
    for name in filter(re.compile(r"(?i)DOCKER_.*|.*_(PROXY|CA_BUNDLE)").fullmatch, [*os.environ]):
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))

    def set_variables(assignments):
        for assignment in assignments.split():
            name, _, value = assignment.partition("=")
            monkeypatch.setenv(name, value.format(**places, closed=f"http://127.0.0.1:{free_port()}"))

    return set_variables


def read_version():
    api, info = open_api(timeout=60)
    api.close()
    return info["ServerVersion"]


@pytest.mark.parametrize(
    ("engine", "variables"),
    [
        ("socket", "DOCKER_CERT_PATH={none}"),
        ("socket", "DOCKER_CERT_PATH={all} DOCKER_TLS_VERIFY=1"),
        ("plain", "DOCKER_CERT_PATH={none}"),
        ("plain", "DOCKER_CERT_PATH={all} DOCKER_TLS_VERIFY="),
        ("plain", "HTTP_PROXY={closed}"),
        ("plain", "all_proxy={closed}"),
        ("tls", "DOCKER_TLS=1 DOCKER_CERT_PATH={authority}"),
        ("tls", "DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={all}"),
        ("tls", "DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={authority}"),
        ("tls", "DOCKER_TLS_VERIFY=1 DOCKER_CONFIG={all}"),
        ("tls", "DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={all} REQUESTS_CA_BUNDLE={other}/ca.pem"),
    ],
)
def test_the_engine_is_reached(engines, set_variables, engine, variables):
    set_variables(f"DOCKER_HOST={engines[engine]} {variables}")
    assert read_version() == "20.10.24"


@pytest.mark.parametrize(
    ("engine", "directory", "reason"),
    [("tls", "other", "CERTIFICATE_VERIFY_FAILED"), ("plain", "all", "SSL"), ("tls", "none", r"there is no .*ca\.pem")],
)
def test_an_engine_that_cannot_be_verified_is_not_used(engines, set_variables, engine, directory, reason):
    set_variables(f"DOCKER_HOST={engines[engine]} DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={{{directory}}}")
    with pytest.raises(EnvironmentFault, match=reason):
        read_version()


@pytest.mark.parametrize(
    ("engine", "skips_verification", "variables"),
    [
        ("plain", False, "DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={all}"),
        ("tls", True, ""),
    ],
)
def test_the_engine_of_a_context_is_reached(engines, set_variables, tmp_path, engine, skips_verification, variables):
    meta = tmp_path / "contexts" / "meta" / hashlib.sha256(b"lab").hexdigest() / "meta.json"
    meta.parent.mkdir(parents=True)
    meta.write_text(json.dumps({"Endpoints": {"docker": {"Host": engines[engine], "SkipTLSVerify": skips_verification}}}))
    set_variables(f"DOCKER_CONTEXT=lab {variables}")
    assert read_version() == "20.10.24"


def test_a_request_for_tls_is_not_repeated_without_it(engines, set_variables):
    set_variables(f"DOCKER_HOST={engines['plain']} DOCKER_TLS=1")
    with pytest.raises(EnvironmentFault, match="SSL"):
        read_version()


@pytest.mark.parametrize("variable", ["DOCKER_TLS_VERIFY", "DOCKER_TLS"])
def test_tls_without_a_host_means_the_port_for_tls(set_variables, variable):
    set_variables(f"{variable}=1")
    assert find_endpoint().address == "tcp://localhost:2376"
