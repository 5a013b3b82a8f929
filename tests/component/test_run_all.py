"""`make test` and `make long` run everything, regardless of failures, and print a summary."""

import re

from tests.run_all import main


def test_a_failure_stops_nothing_and_the_table_shows_what_to_repeat(tmp_path, monkeypatch, capfd):
    (tmp_path / "Makefile").write_text("good bad:\n\t@echo $@ $(WORD)\n\t@[ $@ = good ]\n")
    monkeypatch.chdir(tmp_path)
    assert main(["bad WORD=one", "good"]) == 1
    said = capfd.readouterr().out
    assert "bad one" in said
    assert said.splitlines()[-2].endswith("FAILED, again: make bad WORD=one")
    assert re.fullmatch(r"good +\d+  passed", said.splitlines()[-1])
    assert main(["good"]) == 0
