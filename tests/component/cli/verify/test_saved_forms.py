"""After an editor has saved the nodes' file in another form, `verify` names that form, and claims no other fault."""

import gzip
import json
import re
import tarfile

import pytest

from tests.support.cli import ROOT, votesync

FORMS = [
    pytest.param(lambda text: text.replace("\n", "\r\n").encode(), "CR ?LF", id="CRLF"),
    pytest.param(lambda text: text.replace("\n", "\r\n", 9).encode(), "CR ?LF", id="CRLF, and later lines of the nodes"),
    pytest.param(lambda text: text.encode("utf-8-sig"), "a byte order mark", id="a BOM"),
    pytest.param(lambda text: text.replace("\n", "\r\n").encode("utf-16"), "UTF-16", id="UTF-16 with CRLF"),
    pytest.param(lambda text: f"\ufeff{text}".encode("utf-16-be"), "UTF-16", id="UTF-16, big-endian"),
    pytest.param(lambda text: text.replace("\n", "\r").encode(), r"with CR\b", id="CR"),
    pytest.param(lambda text: gzip.compress(text.encode()), "gzip", id="gzip"),
]
FALSE_CLAIMS = ("do not cover", "zero bytes", "power cut", "is not in the file", "is broken", "not by votesync, so")


def save_project(directory, name, convert):
    """Unpack a project whose cluster was removed, and convert its file."""
    with tarfile.open(ROOT / "tests" / "released" / "f4cb647" / f"{name}.tar.gz") as archive:
        archive.extractall(directory, filter="data")
    file = directory / name / "shared_data" / "output.txt"
    file.write_bytes(convert(file.read_bytes().decode()))
    return directory / name


@pytest.mark.parametrize("name", ["defaults", "hand-written"])
@pytest.mark.parametrize(("convert", "cause"), FORMS)
def test_the_form_is_named_as_the_only_cause(tmp_path, name, convert, cause):
    text = " ".join(votesync(save_project(tmp_path, name, convert), "verify", "--engine", "local", code=1).stdout.split())
    assert re.search(cause, text)
    assert [claim for claim in FALSE_CLAIMS if claim in text] == []


def test_a_byte_order_mark_does_not_hide_a_lost_message(tmp_path):
    def drop_last_message(text):
        return (text[: text.rindex("Container")] + "#" * 56 + "\n").encode("utf-8-sig")

    project = save_project(tmp_path, "hand-written", drop_last_message)
    lines = votesync(project, "verify", "--json", "--engine", "local", code=1).stdout.splitlines()
    assert "no-loss" in json.loads(lines[-1])["failed"]
