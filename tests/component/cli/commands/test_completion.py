"""Completion in real shells: the script that `votesync completion` prints, a TAB key, and the result."""

import contextlib
import os
import pty
import select
import shutil
import subprocess
import time

import pytest

from tests.support.cli import install_script, python, votesync
from tests.support.waiting import LIMIT
from votesync_cli.commands.app import COMMANDS

ROLES = {"leader", "follower", "writer", "minority", "majority", "all"}
COMPOSE = """\
name: lab
services:
  cluster_sync_1:
    image: x
    environment:
      ID: "0"
  cluster_sync_2: # the second
    image: x
  client_1:
    image: x
  app:
    image: x
networks:
  ring:
    driver: bridge
"""


@pytest.fixture
def place(tmp_path):
    """A directory with a compose file and two recorded runs."""
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    for name in ("20260101T000000Z", "20260102T000000Z"):
        (tmp_path / ".votesync" / "runs" / name).mkdir(parents=True)
    return tmp_path


def environment(place):
    path = install_script(place)
    return {**os.environ, "PATH": path, "HOME": str(place), "TERM": "dumb", "PS1": "> ", "XDG_CONFIG_HOME": str(place)}


def offered(place, line):
    """What bash would be offered for a line."""
    done = votesync(place, COMP_WORDS=line, COMP_CWORD=str(line.count(" ")), _VOTESYNC_COMPLETE="complete_bash")
    assert done.stderr == ""
    return set(done.stdout.split())


def needs(shell):
    return shutil.which(shell) or pytest.skip(f"{shell} is not installed")


class Typist:
    """A shell on a terminal, and what it shows."""

    def __init__(self, command, place):
        self.main, terminal = pty.openpty()
        self._process = subprocess.Popen(
            command, cwd=place, env=environment(place), stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True
        )
        os.close(terminal)
        self._seen = b""

    def type(self, text, until):
        """Type, and wait until it shows something."""
        os.write(self.main, text.encode())
        self._seen, limit = b"", time.monotonic() + LIMIT
        while until.encode() not in self._seen:
            assert time.monotonic() < limit, f"{until!r} was not shown, but: {self._seen!r}"
            if select.select([self.main], [], [], 0.5)[0]:
                self._seen += os.read(self.main, 65536)
        return self._seen.decode()

    def close(self):
        self._process.kill()
        self._process.wait()
        os.close(self.main)


def script(place, shell):
    path = place / f"completion.{shell}"
    path.write_text(votesync(place, "completion", shell).stdout, "utf-8")
    return path


def test_bash_completes_a_command_an_option_and_a_node(place):
    source = script(place, "bash")
    with contextlib.closing(Typist([needs("bash"), "--norc", "--noprofile", "-i"], place)) as typist:
        typist.type(f". '{source}'; bind 'set enable-bracketed-paste off'; echo rea''dy\n", "ready")
        typist.type("votesync ve\t", "votesync verify ")
        typist.type("--self\t", "--self-test ")
        typist.type("\x15votesync kill cluster_sync_2 \x15votesync pause lea\t", "votesync pause leader ")


def test_zsh_completes_a_command(place):
    source = script(place, "zsh")
    with contextlib.closing(Typist([needs("zsh"), "-f", "-i"], place)) as typist:
        typist.type("unsetopt zle_bracketed_paste; autoload -Uz compinit && compinit -u -D; echo com''pinit\n", "compinit\r\n")
        typist.type(f". '{source}'; echo rea''dy\n", "ready\r\n")
        typist.type("votesync ve\t", "rify")
        typist.type("--self\t", "-test")


def test_fish_completes_commands_options_and_nodes(place):
    fish, source = needs("fish"), script(place, "fish")

    def asked(line):
        command = [fish, "--no-config", "-c", f"source '{source}'; complete --do-complete '{line}'"]
        done = subprocess.run(command, cwd=place, env=environment(place), capture_output=True, text=True, check=True)
        return {row.split("\t")[0] for row in done.stdout.splitlines()}

    assert asked("votesync ve") == {"verify"}
    assert "--self-test" in asked("votesync verify --se")
    assert asked("votesync kill cluster_") == {"cluster_sync_1", "cluster_sync_2"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("votesync un", {"unpause"}),
        ("votesync verify --self", {"--self-test"}),
        ("votesync kill ", {"0", "1", "cluster_sync_1", "cluster_sync_2", *ROLES}),
        ("votesync kill --file nowhere.yml ", ROLES),
        ("votesync send --node cl", {"cluster_sync_1", "cluster_sync_2"}),
        ("votesync up --writer ", {"turns", "winner"}),
        ("votesync --engine l", {"local"}),
        ("votesync fault pa", {"partition"}),
        ("votesync fault cut ", {"0", "1", "cluster_sync_1", "cluster_sync_2", *ROLES}),
        ("votesync fault heal sk", {"skew"}),
        ("votesync tail --event time", {"timeout"}),
        ("votesync chaos --kinds kill,pau", {"kill,pause"}),
        ("votesync explain 3 --run ", {"latest", "20260101T000000Z", "20260102T000000Z"}),
        ("votesync runs ", {"list", "show", "keep", "pack", "prune"}),
        ("votesync runs p", {"pack", "prune"}),
        ("votesync runs show 20260102", {"20260102T000000Z"}),
        ("votesync runs prune ", set()),
        ("votesync completion z", {"zsh"}),
    ],
)
def test_the_offered_completions(place, line, expected):
    assert offered(place, line) == expected


def test_completion_imports_no_command(place):
    """Otherwise, TAB would wait for the import of Docker's SDK and rich."""
    env = {**environment(place), "COMP_WORDS": "votesync ", "COMP_CWORD": "1", "_VOTESYNC_COMPLETE": "complete_bash"}
    done = python("-X", "importtime", "-m", "votesync_cli", env=env)
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "verify" in done.stdout.split()
    assert not {name for name in imported if name.startswith(("docker", "rich", "yaml"))}
    assert imported.isdisjoint(f"votesync_cli.{module}" for module, _ in COMMANDS.values())


def test_an_unknown_shell_is_rejected(place):
    done = votesync(place, "completion", "tcsh", code=2)
    assert "'tcsh' is not one of 'bash', 'zsh', 'fish'" in done.stderr
