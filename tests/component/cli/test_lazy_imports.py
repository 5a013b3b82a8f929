"""Lazy imports are spelled correctly, keep short commands short, and stay out of programs that import votesync."""

import pytest
import typer

from tests.support.cli import python, votesync
from votesync_cli.commands.app import COMMANDS, load_command
from votesync_cli.commands.parameters import convert_simply, list_declarations

IMPORT_ALL = """
import importlib, pkgutil, sys
PACKAGES = "node_runtime", "votesync", "votesync_cli"
sys.set_lazy_imports_filter(lambda importer, *_: str(importer).partition(".")[0] not in PACKAGES)
for package in map(importlib.import_module, PACKAGES):
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        importlib.import_module(module.name)
print(*sys.modules)
"""
RUN_COMMAND = """
import atexit, sys
from votesync_cli.__main__ import main
atexit.register(lambda: print(*sys.modules))
main()
"""


def test_every_module_can_be_imported_eagerly():
    done = python("-c", IMPORT_ALL)
    assert {"cryptography.x509", "textual", "node_runtime.daemon"} <= set(done.stdout.split()), done.stderr


def test_importing_votesync_leaves_the_imports_of_a_program_eager():
    program = "import sys, votesync, votesync_cli.__main__; votesync.Log, votesync_cli.Cluster"
    done = python("-c", f"{program}; print(sys.get_lazy_imports(), sys.get_lazy_imports_filter())")
    assert done.stdout == "normal None\n", done.stderr


def test_a_lazy_import_takes_nothing_from_the_node_runtime_of_a_standalone_project(tmp_path):
    votesync(tmp_path, "generate", "--standalone")
    program = "import node_runtime.first_members, votesync_cli.cluster.project.journals as ours"
    done = python("-c", f"{program}; print(ours.list_first_members.__module__)", cwd=tmp_path)
    assert done.stdout == "votesync._node_runtime.first_members\n", done.stderr


@pytest.mark.parametrize(
    "line",
    [
        "--version",
        "ps --json",
        "send x",
        "tail --no-follow -n 2",
        "-p lab verify --strict",
        "kill 1",
        "status --timeout 3",
        "verify --messages 9",
        "verify --run latest",
    ],
)
def test_a_command_with_simple_values_imports_no_converter(tmp_path, line):
    votesync(tmp_path, "generate", "--nodes", "1")
    loaded = python("-c", RUN_COMMAND, "--engine", "local", *line.split(), cwd=tmp_path, code=None).stdout.split()
    assert "typer" in loaded
    assert {"pydantic", "docker", "jinja2", "cryptography"}.isdisjoint(loaded)


@pytest.mark.parametrize("name", COMMANDS)
def test_a_simple_value_is_what_typer_would_make_of_it(name, tmp_path):
    group = load_command(name)
    for command in group, *getattr(group, "commands", {}).values():
        declared = list_declarations(command.callback)
        for param in (param for param in command.params if not getattr(param, "is_flag", False)):
            param.callback = None
            for text in "0", "1", "007", "65", "70000", "9" * 19, "-1", "1.5", "2m", "", "é", "٣", "-", str(tmp_path):
                given = [text] if param.multiple or param.nargs == -1 else text
                if (value := convert_simply(given, *declared[param.name])) is not None:
                    assert value == param.process_value(typer.Context(command), given), (param.name, text)


INTERRUPT_IMPORT = """
import signal, sys
class Finder:
    def find_spec(self, name, *_):
        if name == "yaml.loader":
            sys.meta_path.remove(self)
            signal.raise_signal(signal.SIGINT)
sys.meta_path.insert(0, Finder())
from votesync_cli.__main__ import main
main()
"""


def test_ctrl_c_within_the_import_of_a_package_ends_a_command_quietly(tmp_path):
    votesync(tmp_path, "generate", "--nodes", "1")
    done = python("-c", INTERRUPT_IMPORT, "status", cwd=tmp_path, code=130)
    assert done.stderr == "Interrupted. To see what is still running, run `votesync ps`.\n"
