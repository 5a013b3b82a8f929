"""The cluster's data is listed in the ignore file of each build context that contains it."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.cli import votesync
from tests.support.projects import parse
from votesync_cli.cluster.project.ignore_file import exclude_cluster_data

ALONE = "--nodes", "1", "--clients", "1"
STAMP = "????????T??????Z"
BESIDE_FILE = ["output.txt", f"output-{STAMP}.txt", "output-kept-*", ".votesync*"]
SHARED = [*BESIDE_FILE, "history", f"history-{STAMP}", f"old-{STAMP}"]
DATA = [".votesync", *(f"shared_data/{name}" for name in SHARED)]


def generate(directory, app, *options, code=0):
    """Generate a cluster beside a service of the user's, and return what the command has said."""
    (directory / "compose.override.yml").write_text(json.dumps({"services": {"app": app}}), "utf-8")
    return votesync(directory, "generate", *ALONE, *options, code=code).stderr


def read_lines(file):
    return file.read_text("utf-8").splitlines()


@pytest.mark.parametrize(
    "app",
    [
        pytest.param({"build": "."}, id="the short form"),
        pytest.param({"build": {"dockerfile_inline": "FROM scratch"}}, id="an inline Dockerfile"),
        pytest.param({"build": ".", "profiles": ["later"]}, id="another profile"),
        pytest.param({"build": {"context": "app", "additional_contexts": {"all": "."}}}, id="a further context"),
        pytest.param({"build": {"context": "app", "additional_contexts": ["all=."]}}, id="a list of further contexts"),
    ],
)
def test_the_data_is_listed_once_for_any_service_and_one_line_says_so(tmp_path, app):
    assert generate(tmp_path, app).count(".dockerignore") == 1
    assert ".dockerignore" not in generate(tmp_path, app)
    assert read_lines(tmp_path / ".dockerignore") == DATA


@pytest.mark.parametrize("app", [{"image": "app"}, {"build": "app"}, {"build": "https://example.invalid/app.git"}], ids=str)
def test_a_context_without_the_data_gets_no_file(tmp_path, app):
    (tmp_path / "app").mkdir()
    generate(tmp_path, app)
    assert list(tmp_path.rglob("*ignore")) == [tmp_path / ".votesync/.gitignore"]


def test_a_dockerfile_that_is_written_later_gets_no_secret(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1", "--clients", "0")
    assert read_lines(tmp_path / ".dockerignore") == [*DATA, "report.html", f"**/*-{STAMP}.tar.gz", "**/?*.votesync"]


@pytest.mark.skipif(sys.platform == "win32" or os.geteuid() == 0, reason="root may write any file")
def test_a_read_only_file_is_no_reason_to_refuse_a_project_without_a_dockerfile(tmp_path):
    (tmp_path / ".dockerignore").touch(0o444)
    assert ".dockerignore" not in votesync(tmp_path, "generate", "--nodes", "1", "--clients", "0").stderr


def test_the_file_of_a_standalone_project_needs_no_line(tmp_path):
    assert "Listed" not in generate(tmp_path, {"build": "."}, "--standalone")
    assert read_lines(tmp_path / ".dockerignore")[-1] == "**/.*"


@pytest.mark.parametrize(
    ("old", "start", "newline"),
    [
        pytest.param(b"*.log\n", b"", b"\n", id="clean"),
        pytest.param(b"\xef\xbb\xbf*.log\r\n# caf\xe9", b"\r\n", b"\r\n", id="BOM, CRLF, Latin-1 and no last newline"),
        pytest.param("*.log\r\n".encode("utf-16"), b"\n", b"\n", id="from PowerShell"),
    ],
)
def test_the_rest_of_the_file_stays_byte_for_byte(tmp_path, old, start, newline):
    (tmp_path / ".dockerignore").write_bytes(old)
    for _ in range(2):
        generate(tmp_path, {"build": "."})
    assert (tmp_path / ".dockerignore").read_bytes() == old + start + b"".join(line.encode() + newline for line in DATA)


@pytest.mark.parametrize("name", ["docker/app.dockerignore", ".containerignore"])
def test_a_file_that_takes_precedence_gets_the_lines_and_so_does_that_of_the_classic_builder(tmp_path, name):
    (tmp_path / "docker").mkdir()
    (tmp_path / name).touch()
    assert generate(tmp_path, {"build": {"dockerfile": "docker/app"}}).count("Listed") == 1
    assert read_lines(tmp_path / name) == read_lines(tmp_path / ".dockerignore") == DATA


def test_a_context_above_the_project_names_its_directory_without_special_characters(tmp_path):
    (tmp_path / "#lab [1]").mkdir()
    generate(tmp_path / "#lab [1]", {"build": ".."})
    assert read_lines(tmp_path / ".dockerignore") == [f"?lab ?1?/{line}" for line in DATA]


def test_the_copies_are_listed(tmp_path):
    generate(tmp_path, {"build": "."}, "--copies")
    assert read_lines(tmp_path / ".dockerignore") == [*DATA, *(f"shared_data/node_*/{name}" for name in BESIDE_FILE)]


def test_data_behind_a_link_is_listed_where_it_lies(tmp_path):
    (tmp_path / "state").mkdir()
    (tmp_path / ".votesync").symlink_to("state")
    generate(tmp_path, {"build": "."})
    assert read_lines(tmp_path / ".dockerignore")[0] == "state"


def test_a_declared_file_is_listed_without_its_directory(tmp_path):
    text = "services: {a: &node {build: ., volumes: ['./app:/app']}, b: *node}"
    project = parse(text, tmp_path / "compose.yml", "lab", {"VOTESYNC_OUTPUT": "app/bank.db"})
    exclude_cluster_data(project, project.build_contexts)
    files = [f"app/bank.db{suffix}" for suffix in ("", "-wal", "-shm", "-journal", ".wal")]
    assert read_lines(tmp_path / ".dockerignore") == [".votesync", *files]


def test_nothing_is_written_through_a_link(tmp_path):
    (tmp_path / "common").touch()
    (tmp_path / ".dockerignore").symlink_to("common")
    assert ".dockerignore is a link" in generate(tmp_path, {"build": "."})
    assert not (tmp_path / "common").read_bytes()


@pytest.mark.parametrize("private", ["shared_data/output.txt", "app/writer.votesync", ".votesync/tls/README"])
def test_a_link_is_refused_once_there_is_something_private_to_copy(tmp_path, private):
    (tmp_path / ".dockerignore").symlink_to("common")
    (tmp_path / private).parent.mkdir(parents=True)
    (tmp_path / private).write_text("x\n", "utf-8")
    assert "Replace it by a copy" in generate(tmp_path, {"build": "."}, "--tls", code=4)


@pytest.mark.parametrize(
    ("instruction", "left_out"),
    [
        ("RUN chmod 666 shared_data/output.txt", ["shared_data/output.txt"]),
        ("run true && \\\r\n  chmod 666 /app/shared_data/output.txt", ["shared_data/output.txt"]),
        ("WORKDIR shared_data\nRUN chmod 666 output.txt", ["shared_data/output.txt"]),
        ('COPY ["./shared_data/history/a.jsonl", "/"]', ["shared_data/history"]),
        ("RUN chmod 666 shared_data/*", DATA[1:]),
        ("RUN chmod -R 777 shared_data && touch /tmp/output.txt && rm -r .votesync\nCOPY * ./", []),
        ('# shared_data/output.txt\nCMD ["cat", "shared_data/output.txt"]', []),
    ],
)
def test_a_path_that_the_build_needs_is_left_out(tmp_path, instruction, left_out):
    (tmp_path / "Dockerfile").write_text(f"FROM scratch\nCOPY . .\n{instruction}\n", "utf-8")
    generate(tmp_path, {"build": "."})
    assert read_lines(tmp_path / ".dockerignore") == [line for line in DATA if line not in left_out]


def test_neither_git_nor_a_build_at_the_top_of_the_repository_takes_a_private_log(tmp_path):
    top = tmp_path / "repository"
    (top / "log/shared_data/history").mkdir(parents=True)
    subprocess.run(["git", "init", "-q", top], check=True)
    for directory in tmp_path, top:
        (directory / "Dockerfile").write_text("FROM scratch\nRUN rm -rf /var/lib/apt/lists/*\nCOPY . .\n", "utf-8")
    votesync(top / "log", "generate", "--nodes", "1", "--clients", "0")
    for name in "shared_data/output.txt", "shared_data/history/a.jsonl", "../team.votesync", "../log-20270101T000000Z.tar.gz":
        (top / "log" / name).touch()
    seen = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], cwd=top, text=True)
    assert [name for name in seen.split() if not name.endswith("ignore")] == ["Dockerfile", "log/compose.yml"]
    assert {"log/shared_data/output.txt", "**/?*.votesync"} <= set(read_lines(top / ".dockerignore"))
    assert not (tmp_path / ".dockerignore").exists()


def test_only_the_access_file_that_the_dockerfile_copies_gets_into_the_image(tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY keys/reader.votesync /\nRUN rm -f *.votesync\n", "utf-8")
    for _ in range(2):
        votesync(tmp_path, "generate", "--nodes", "1", "--clients", "0")
    assert read_lines(tmp_path / ".dockerignore")[-2:] == ["**/?*.votesync", "!**/reader.votesync"]
