"""Directories of this machine are removed from any place in a verdict, and nothing else is."""

from pathlib import Path

import pytest

from votesync_cli.advice import quote_word
from votesync_cli.cluster.project.path_text import remove_directories

LAB = Path("/home/ana/lab")


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("/home/ana/lab/data/output.txt is empty", "data/output.txt is empty"),
        ("Run it in /home/ana/lab, twice", "Run it in ., twice"),
        ({"causes": [{"new": (LAB / "a", 2, None)}]}, {"causes": [{"new": ["a", 2, None]}]}),
    ],
)
def test_a_path_becomes_relative(value, expected):
    assert remove_directories(value, [LAB, LAB / "data"]) == expected


@pytest.mark.parametrize(
    "value", ["/home/ana/lab2/a", "/home/ana/lab.old", "/old/home/ana/lab/a", "0 / 1", {"text": f"{LAB}/a"}]
)
def test_other_text_stays(value):
    assert remove_directories(value, [Path("/"), LAB]) == value


def test_a_quoted_path_in_a_command_is_found():
    lab = Path("/home/ana's files/lab (1)")
    assert remove_directories(f"up --file {quote_word(lab / 'compose.yml')}", [lab]) == "up --file 'compose.yml'"
