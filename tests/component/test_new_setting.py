"""The recipe of CONTRIBUTING.md for a new setting works: its examples are added to a copy of the source, and reach a node."""

import re
import shutil

import pytest

from tests.support.cli import ROOT, python

PRINT_SETTINGS = """\
    settings = config.tunables
    with open(f"{config.data_dir}/settings.txt", "w") as report:
        print([settings.retry_ms, settings.tie_break, settings.greet, settings.greeting], file=report)
"""


def insert_before(path, anchor, lines):
    text = path.read_text("utf-8")
    assert text.count(anchor) == 1
    path.write_text(text.replace(anchor, lines + anchor), "utf-8")


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    copy = tmp_path_factory.mktemp("source")
    for folder in ("node_runtime", "votesync", "votesync_cli", "templates"):
        shutil.copytree(ROOT / folder, copy / folder)
    examples = re.findall(r"\w+: .* = _tunable\(.*\n", (ROOT / "CONTRIBUTING.md").read_text("utf-8"))
    insert_before(copy / "node_runtime/protocol/config.py", "    keep: ", "".join(f"    {line}" for line in examples))
    insert_before(copy / "node_runtime/startup.py", "    return core, journal, file\n", PRINT_SETTINGS)
    return copy


@pytest.fixture
def run(source, tmp_path):
    def run_copy(*words, code=0):
        return python(
            "-m", "votesync_cli", "--engine", "local", *words, code=code, cwd=tmp_path, env={"PYTHONPATH": str(source)}
        )

    return run_copy


def test_options_of_each_type_reach_the_node_and_are_remembered(run, tmp_path):
    greeting = 'It costs $PRICE: "Olá" #1.0'
    run("generate", "-N", "1", "--clients", "0", "--tie-break", "high", "--no-greet", "--greeting", greeting)
    try:
        assert "no effect" not in run("up", "--retry", "2.5").stderr
    finally:
        run("down", "--no-keep")
    report = tmp_path / ".votesync/data/cluster_sync_1/settings.txt"
    assert report.read_text("utf-8") == f"{[2.5, 'high', False, greeting]}\n"


def test_an_override_is_compared_with_the_options_and_validated(run, tmp_path):
    override = tmp_path / "compose.override.yml"
    override.write_text("services: {cluster_sync_1: {environment: {GREET: '0', GREETING: hi}}}", "utf-8")
    assert "Not all services follow --greeting, because" in run("generate", "--no-greet", "--greeting", "Hi").stderr
    override.write_text("services: {cluster_sync_1: {environment: {TIE_BREAK: middle}}}", "utf-8")
    assert "It must be low or high." in run("generate", code=2).stderr


def test_the_help_has_the_options_with_their_defaults(run):
    text = " ".join(run("up", "--help").stdout.split())
    assert "--retry MS How long to wait before a retry; default: 50." in text
    assert "--no-greet Print a greeting at the start; default: --greet." in text
    assert "--greeting TEXT The text of the greeting; default: Hello." in text
