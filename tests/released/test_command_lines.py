"""Programs that were written for a released version: each command line, option and JSON field that they use still works."""

import json

import pytest
from typer.exceptions import TyperException

from tests.released.replay import HERE, RELEASES, cases, find_command, parse, unpack
from tests.support.cli import votesync

pytestmark = pytest.mark.smoke


@pytest.mark.parametrize("release", RELEASES)
def test_every_command_line_is_accepted(release):
    refused = []
    for case in cases(release):
        if case.exit_code != 2 and not {"--version", "--help", "-h"} & {*case.words}:
            try:
                parse(case.words)
            except (TyperException, KeyError) as error:
                refused.append(f"{case.text}: {error}")
    assert not refused, "today's version refuses what released versions accept:\n" + "\n".join(refused)


@pytest.mark.parametrize("release", RELEASES)
def test_every_option_is_there(release):
    gone = []
    for name, options in json.loads((HERE / release / "cli-options.json").read_text(encoding="utf-8")).items():
        today = _options([] if name == "/" else name.split())
        then = {word for option in options if not option.startswith("ARG ") for word in option.split()}
        gone += [f"{release}: votesync {name.strip('/')} {option}" for option in sorted(then - today)]
    assert not gone, "options of released versions are gone:\n" + "\n".join(gone)


def _options(names):
    """The options of a command, and those of its subcommands, which may stand before their names."""
    command, context = find_command(*names)
    commands = [command, *(getattr(command, "commands", {}).values() if names else ())]
    params = [param for command in commands for param in command.get_params(context)]
    return {name for param in params for name in [*param.opts, *param.secondary_opts]}


def test_any_value_of_the_variable_asks_for_plain_text(tmp_path):
    project = unpack("1274c96/turns", tmp_path)
    plain = votesync(project, "runs", "--plain").stdout
    assert votesync(project, "runs", VOTESYNC_PLAIN="x").stdout == plain != votesync(project, "runs").stdout
