"""docs/reference/configuration.md is current, and every variable is listed with its true default."""

import re

import pytest

from docs.make_configuration import (
    CLIENT_VARIABLES,
    NODE_VARIABLES,
    PAGE,
    REQUIRED,
    read_node,
    render_commands_page,
    render_page,
)
from node_runtime.protocol.config import TUNABLES, LoadConfig
from tests.support.cli import ROOT
from votesync_cli.commands.app import COMMANDS

READERS = [pytest.param(read_node, NODE_VARIABLES, id="node"), pytest.param(LoadConfig.from_env, CLIENT_VARIABLES, id="client")]
SET_BY_VOTESYNC = {"VOTESYNC_LOCAL", "VOTESYNC_LOCAL_PART", "VOTESYNC_STANDALONE"}  # they mark its own processes and images


class RecordingEnvironment(dict):
    """An environment that remembers which variables were asked for."""

    def __init__(self, variables):
        super().__init__(variables)
        self.asked = set()

    def __contains__(self, name):
        self.asked.add(name)
        return super().__contains__(name)

    def get(self, name, default=None):
        self.asked.add(name)
        return super().get(name, default)


def test_the_page_says_what_the_source_says():
    assert PAGE.read_text("utf-8").splitlines() == render_page().splitlines(), "run `make configuration`"


def test_the_options_on_the_site_have_a_section_for_each_command():
    assert re.findall(r"(?m)^## `(\w+)`$", render_commands_page()) == sorted(COMMANDS)


@pytest.mark.parametrize(("read", "described"), READERS)
def test_every_variable_that_a_service_reads_is_described(read, described):
    environment = RecordingEnvironment(REQUIRED)
    read(environment)
    assert "SHARED_DIR" in environment.asked
    assert environment.asked - TUNABLES.keys() - set(", ".join(described).split(", ")) == set()


@pytest.mark.parametrize(("read", "described"), READERS)
def test_giving_the_described_defaults_changes_nothing(read, described):
    defaults = {name: default.strip("`") for name, (default, _) in described.items() if default.startswith("`")}
    assert read(REQUIRED | defaults) == read(REQUIRED)


def test_the_page_has_every_variable_that_is_named_after_votesync():
    sources = [path for package in ("votesync", "votesync_cli", "node_runtime") for path in (ROOT / package).rglob("*.py")]
    used = {name for path in sources for name in re.findall(r'"(VOTESYNC[A-Z_]*)"', path.read_text("utf-8"))}
    assert used - SET_BY_VOTESYNC == set(re.findall(r"(?m)^\| `(VOTESYNC\w*)`", PAGE.read_text("utf-8")))
