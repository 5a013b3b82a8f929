"""The commands that `verify` recommends for a damaged file bring it back, and `verify` then reports the repair."""

import os
import shlex
import subprocess

import pytest

from tests.support.cli import install_script, votesync
from tests.support.waiting import LIMIT, until


def start_with_messages(make_cluster, name, *options):
    cluster = make_cluster(name, 3)
    cluster.up("--clients", "0", *options)
    for text in ("one", "two", "three"):
        cluster.cli("send", text)
    return cluster


def follow_advice(cluster, diagnosis):
    """Run `verify`, and then the indented commands that it prints."""
    output = cluster.cli("verify", code=1).stdout
    assert diagnosis in output
    commands = [shlex.split(line) for line in output.splitlines() if line.startswith(("  mv ", "  votesync "))]
    assert commands[-1] == ["votesync", "up"]
    for program, *words in commands:
        if program == "mv":
            (cluster.directory / words[0]).rename(cluster.directory / words[1])
        else:
            cluster.cli(*words)


def await_repair(cluster, file, good):
    until(lambda: file.exists() and file.read_bytes() == good, "the file is restored")
    until(lambda: ", and repaired " in cluster.cli("verify").stdout, "verify reports the repair")


@pytest.mark.long
def test_a_shared_file_comes_back_whether_the_nodes_run_or_not(make_cluster):
    cluster = start_with_messages(make_cluster, "advice")
    good = cluster.data()
    with cluster.output.open("r+b") as file:  # in place, which a running leader does not notice
        file.write(good.replace(b"two", b"TWO"))
    follow_advice(cluster, "Line 5 was changed after it was written.")
    await_repair(cluster, cluster.output, good)
    for damaged, diagnosis in ((good + good, "as a repetition of lines 1 to 9"), (good[:-70], "The file was cut")):
        cluster.cli("down")
        cluster.output.write_bytes(damaged)
        follow_advice(cluster, diagnosis)
        await_repair(cluster, cluster.output, good)
    assert b"TWO" in (cluster.directory / "damaged-1.txt").read_bytes()


def test_the_copy_of_one_node_comes_back(make_cluster):
    cluster = start_with_messages(make_cluster, "advicecopy", "--copies")
    cluster.cli("down")
    copy = cluster.directory / "shared_data" / "node_1" / "output.txt"
    good = max((path.read_bytes() for path in cluster.directory.glob("shared_data/node_*/output.txt")), key=len)
    copy.write_bytes(good.replace(b"two", b"TWO"))
    follow_advice(cluster, "decided | Mensagem")
    until(lambda: copy.read_bytes() == good, "the copy is restored")
    # Not --strict: the node reports a repair only if it knew that its copy had these bytes, which it may not after a stop.
    assert cluster.rows("verify")[-1]["not_checked"] == []


@pytest.mark.long
@pytest.mark.parametrize(
    "words", [("--file", "my lab/pasted/compose.yml"), ("my lab/pasted/shared_data/output.txt",)], ids=["option", "FILE"]
)
def test_the_advice_works_when_pasted_in_another_directory(make_cluster, tmp_path, words):
    cluster = start_with_messages(make_cluster, "pasted")
    cluster.cli("down")
    name = cluster.name
    (tmp_path / "my lab").mkdir()
    cluster.directory = cluster.directory.rename(tmp_path / "my lab" / name)
    cluster.output = cluster.directory / "shared_data" / "output.txt"
    good = cluster.data()
    cluster.output.write_bytes(good.replace(b"\n", b"\r\n"))
    options = ("-p", name, "--engine", "local")
    output = votesync(tmp_path, "verify", *words, *options, code=1, COLUMNS="40").stdout
    commands = [line for line in output.splitlines() if line.startswith(("  mv ", "  votesync "))]
    environment = os.environ | {"PATH": install_script(tmp_path)}
    subprocess.run(["sh", "-ec", "\n".join(commands)], cwd=tmp_path, env=environment, check=True, timeout=LIMIT)
    await_repair(cluster, cluster.output, good)
    assert not (tmp_path / "compose.yml").exists()
