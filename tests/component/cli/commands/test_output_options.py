"""An option that names an output replaces only a file of the kind that it writes."""

import pytest

from tests.released.replay import unpack
from tests.support.cli import votesync
from tests.support.verify_builders import file_of, good_rounds

COMMANDS = [
    "report --html",
    "report --markdown",
    "timeline --html",
    "timeline --svg",
    "timeline --shiviz",
    "compare node.py --html",
    "grade --junit",
    "runs pack --force -o",
]


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize(
    "content",
    [pytest.param(file_of(good_rounds(2)), id="the shared file"), pytest.param(b"# My notes\n", id="the user's own Markdown")],
)
def test_another_kind_of_file_stays(tmp_path, command, content):
    (tmp_path / "precious").write_bytes(content)
    assert "would replace precious" in votesync(tmp_path, *command.split(), "precious", code=2).stderr
    assert (tmp_path / "precious").read_bytes() == content


@pytest.mark.parametrize("command", [command for command in COMMANDS if command.split()[0] not in {"compare", "grade"}])
def test_an_earlier_output_is_replaced(tmp_path, command):
    run = unpack("f968fd1/defaults", tmp_path)
    for _ in range(2):
        votesync(run, *command.split(), "result")
    assert (run / "result").stat().st_size > 0
