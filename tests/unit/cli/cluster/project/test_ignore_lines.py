"""Which lines an ignore file lacks. In Docker, the last line that matches a file decides (moby/patternmatcher)."""

import pytest

from votesync_cli.cluster.project.ignore_file import list_missing_lines

STATE = ".votesync"
KEYS = ".votesync/tls"
KEY_FILES = ".votesync/tls/**"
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
        pytest.param("!**/*.pem", [STATE, FILE, KEY_FILES], id="a wide exception comes before the new lines"),
        pytest.param("*\n!**/*.pem", [STATE, FILE, KEY_FILES], id="a wide exception undoes a pattern"),
        pytest.param(".votesync\nshared_data\n!*/tls/*/key.pem", [KEY_FILES], id="an exception undoes the named path"),
        pytest.param(f".votesync\n.votesync/tls\n{FILE}\n!**/*.pem", [KEY_FILES], id="an exception undoes the named keys"),
        pytest.param(f".votesync\n{FILE}\n![^a]*", [KEY_FILES], id="an exception with a class"),
        pytest.param(f".votesync\n{FILE}\n!**/*.pem\n{KEYS}", [KEY_FILES], id="Docker overlooks a line for the directory"),
        pytest.param("!.votesync", [FILE, KEY_FILES], id="the state is wanted, but the keys are not named"),
        pytest.param(".votesync\n!.votesync/tls/clients", [FILE], id="some keys are wanted"),
        pytest.param("!.votesync/tls\n**/key.pem", [STATE, FILE], id="an exception for keys is not moved to the end"),
    ],
)
def test_only_what_is_missing_is_added_and_only_once(text, missing):
    assert list_missing_lines(text, [STATE, FILE], KEYS, has_keys=True) == missing
    assert list_missing_lines("\n".join([text, *missing]), [STATE, FILE], KEYS, has_keys=True) == []


def test_without_keys_a_named_path_gets_no_further_line():
    assert list_missing_lines(".votesync\n!**/*.pem", [STATE], KEYS, has_keys=False) == []
