"""Which lines an ignore file lacks. In Docker, the last line that matches a file decides (moby/patternmatcher)."""

import pytest

from votesync_cli.cluster.project.ignore_file import list_missing_lines

STATE = ".votesync"
FILE = "shared_data/output.txt"


@pytest.mark.parametrize(
    ("text", "missing"),
    [
        pytest.param("", [STATE, FILE], id="an empty file"),
        pytest.param("# .votesync\n*.log", [STATE, FILE], id="a comment"),
        pytest.param(" /.votesync/ \r\n./shared_data/output.txt", [], id="other spellings"),
        pytest.param("**/.*\nshared_data", [], id="patterns that cover the data"),
        pytest.param("*.txt\n.vote", [STATE, FILE], id="patterns that only look as if they did"),
        pytest.param("*\n!Dockerfile\n!src", [], id="a list of what is wanted"),
        pytest.param("*\n!shared_data", [FILE], id="the seed data is wanted"),
        pytest.param("! shared_data/output.txt", [STATE], id="the file is wanted"),
        pytest.param("!.votesync/image", [STATE, "!.votesync/image", FILE], id="the node's source is wanted"),
        pytest.param("*\n!**/*.pem", [STATE, FILE], id="a wide exception undoes a pattern"),
        pytest.param(".votesync\nshared_data/output.txt\n!**/*.pem", [STATE], id="a wide exception after our lines"),
        pytest.param(".votesync\n!.votesync/tls/clients", [FILE], id="some keys are wanted"),
    ],
)
def test_only_what_is_missing_is_added_and_only_once(text, missing):
    assert list_missing_lines(text, [STATE, FILE]) == missing
    assert list_missing_lines("\n".join([text, *missing]), [STATE, FILE]) == []


@pytest.mark.parametrize(
    ("exception", "is_listed_again"),
    [
        pytest.param("!**/*.tar.gz", True, id="all archives are wanted"),
        pytest.param("!lab-20270110T120000Z.tar.gz", False, id="one backup is wanted"),
    ],
)
def test_only_an_exception_that_names_a_backup_frees_it(exception, is_listed_again):
    backups = "**/*-????????T??????Z.tar.gz"
    missing = list_missing_lines(f"{backups}\n{exception}", [backups])
    assert missing == [backups] * is_listed_again
    assert list_missing_lines("\n".join([backups, exception, *missing]), [backups]) == []
