"""Directories of this machine are removed from any place in a verdict, and nothing else is."""

from pathlib import Path

import pytest

from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.output.advice import quote_word

LAB = Path("/home/ana/lab")


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        pytest.param("/home/ana/lab/data/output.txt is empty", "data/output.txt is empty", id="a file in a sentence"),
        pytest.param("Run it in /home/ana/lab, twice", "Run it in ., twice", id="the directory itself"),
        pytest.param(
            {"causes": [{"new": (LAB / "a", 2, None)}]}, {"causes": [{"new": ["a", 2, None]}]}, id="a path in nested JSON"
        ),
    ],
)
def test_a_path_becomes_relative(value, expected):
    assert remove_directories(value, [LAB, LAB / "data"]) == expected


@pytest.mark.parametrize(
    "value",
    [
        pytest.param("/home/ana/lab2/a", id="a directory with a longer name"),
        pytest.param("/home/ana/lab.old", id="a directory with a suffix"),
        pytest.param("/old/home/ana/lab/a", id="the same names below another directory"),
        pytest.param("0 / 1", id="a slash that is no path"),
        pytest.param({"text": f"{LAB}/a"}, id="a message of the user's"),
    ],
)
def test_other_text_stays(value):
    assert remove_directories(value, [Path("/"), LAB]) == value


def test_a_quoted_path_in_a_command_is_found():
    lab = Path("/home/ana's files/lab (1)")
    assert remove_directories(f"up --file {quote_word(lab / 'compose.yml')}", [lab]) == "up --file 'compose.yml'"
