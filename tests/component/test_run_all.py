"""`make test` and `make long` run everything, regardless of failures, and print a summary."""

import re
import sys

import pytest

from tests.run_all import main
from tests.support.cli import ROOT


def test_a_failure_stops_nothing_and_the_table_shows_what_to_repeat(tmp_path, monkeypatch, capfd):
    (tmp_path / "Makefile").write_text("good bad:\n\t@echo $@ $(WORD)\n\t@[ $@ = good ]\n")
    monkeypatch.chdir(tmp_path)
    assert main(["bad WORD=one", "good"]) == 1
    said = capfd.readouterr().out
    assert "bad one" in said
    assert said.splitlines()[-2].endswith("FAILED, again: make bad WORD=one")
    assert re.fullmatch(r"good +\d+  passed", said.splitlines()[-1])
    assert main(["good"]) == 0


@pytest.mark.skipif(sys.platform != "linux", reason="the engines run on Linux only")
def test_the_summary_names_an_engine_whose_packages_cannot_be_fetched(tmp_path, monkeypatch, capfd):
    (tmp_path / "tests/engines").mkdir(parents=True)
    (tmp_path / "tests/compose").mkdir()
    (tmp_path / "tests/compose/fetch.sh").touch()
    (tmp_path / "tests/engines/fetch.sh").write_text('[ "$1" = docker ] || { echo "no such package"; exit 1; }\n')
    program = f"import pathlib, tests.engines.__main__ as m; m.ROOT = pathlib.Path({str(tmp_path)!r}); "
    (tmp_path / "fetch.py").write_text(program + "assert m.fetch_engines(['userns', 'podman']) == ['userns']\n")
    (tmp_path / "Makefile").write_text(f"tours:\n\t@PYTHONPATH='{ROOT}' '{sys.executable}' fetch.py\n")
    monkeypatch.chdir(tmp_path)
    assert main(["tours"]) == 0
    row, note = capfd.readouterr().out.splitlines()[-2:]
    assert re.fullmatch(r"tours +\d+  passed", row)
    assert note.strip() == "SKIPPED podman, whose packages cannot be fetched: no such package"
