"""docs/guides/tour.md as a program: its commands, run in one shell in one directory on a terminal of 100 columns.

A lesson is pairs of fenced blocks: `sh` to be run, `text` with what was printed. `form` is what of it is the same in each run.
Where the page leaves the output out, each command has to succeed.
"""

import contextlib
import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import textwrap
import time
from typing import NamedTuple

import psutil

from tests.support.cli import ROOT, install_script
from tests.support.guides import is_shown
from tests.support.waiting import LIMIT
from votesync_cli.demo.scenarios import SCENARIOS
from votesync_cli.demo.steps import Setup

TOUR = ROOT / "docs/guides/tour.md"
COLUMNS = 100
SETUP = Setup("$leader", ["$second", "$third", "$fourth", "$fifth"])
# The tour cannot show events while they happen. These are typed in place of the commands that begin with the key.
TYPED = {
    'votesync send "Who leads': "{}\nvotesync tail --no-follow --event leader --plain",
    "votesync fault partition": (
        "{}\nuntil votesync tail --no-follow --event step_down --plain 2> /dev/null | grep majority; do sleep 0.2; done"
    ),
    "votesync explain": "{} | grep stale",
}
# The page leaves out these commands and steps of the scenarios, which would repeat what it has shown.
LEFT_OUT = ("votesync tail --no-follow -n 1 --event round", "And once more, to a third node.")
# These commands only confirm what they did, so the page does not show their output.
CONFIRMING = (
    "votesync kill",
    "votesync start",
    "votesync fault delay",
    "votesync fault heal",
    'votesync send "Hello, class"',
    'votesync send "Are you back?"',
    "votesync send --node $third",
    "votesync send --session send-zombie",
)

_PAIR = re.compile(r"```sh\n(?P<commands>.*?)```\n(?:\n```text\n(?P<shown>.*?)```)?", re.DOTALL)
_FAILED = "this command has failed"
# Progress, and what other programs on the machine do.
_DROPPED = re.compile(r"(Waiting for |note: )")

# What may differ, in this order. Everything else is compared as it is.
FORMS = (
    (re.compile(r"^(✓ node .*ready|✓ \d+ clients).*"), r"\1"),  # who happens to lead, and whom `up` had to start
    (re.compile(r"^│ (term |leader | ).*"), ""),  # the further lines of a round in `tail`: who voted, how many messages
    (re.compile("↓"), " "),  # whether another node wrote after the first
    (re.compile(r"([━─])\1{2,}"), r"\1"),  # the borders of a table, which is as wide as the terminal
    (re.compile(r"send-[0-9a-f]{12}"), "SESSION"),
    (re.compile(r"\d\d:\d\d:\d\d(\.\d+)?"), "CLOCK"),
    (re.compile(r"(?<![\w.])[+-]?\d[\d,.]*? ?(µs|ms|s)\b"), "TIME"),
    (re.compile(r"█+"), ""),  # how long something took, as a bar
    (re.compile(r"\d+(,\d{3})*(\.\d+)?"), "N"),
    (re.compile(r"\bN(, N)*( and| then) N\b|\bN(, ?N)+\b"), "N"),  # how many nodes
    (re.compile(r"\b(leader|follower)(?= +N +N )"), "ROLE"),  # who happens to lead, in `status`
    (re.compile(r"(?:(?<= )N(?: +|$)){3,}"), "NUMBERS "),  # a row of numbers
    (re.compile(r'"round":(N|null),"offset":(N|null)(,"duplicate":true)?'), "PLACE"),  # a node forgets where old ones stand
    (re.compile(r"\b(block|grant|message|round|rule|session|text|turn)s\b"), r"\1"),  # 1 block, 2 blocks
    (re.compile(r"^ +(?=TIME)"), ""),  # how wide a column of times is
    (re.compile(r" {2,}"), " "),
)


class Block(NamedTuple):
    """Commands, what the page shows of them (None for nothing), and where that stands in the page."""

    commands: str
    shown: str | None
    span: tuple[int, int]


def blocks(page):
    """The pairs of a page."""
    return [Block(match["commands"], match["shown"], match.span("shown")) for match in _PAIR.finditer(page)]


def form(text):
    """What stays the same from run to run; lines alike in a row count once."""
    lines = []
    for line in text.splitlines():
        for pattern, word in FORMS:
            line = pattern.sub(word, line)
        if line.strip() and (not lines or lines[-1] != line.rstrip()):
            lines.append(line.rstrip())
    return lines


def retold(page):
    """The page with the steps of the scenarios as they are now; what their commands printed is kept."""
    shown = {block.commands: block.shown for block in blocks(page)}
    for name, scenario in SCENARIOS.items():
        begin, end = f"<!-- begin {name} -->\n", f"<!-- end {name} -->"
        before, _, rest = page.partition(begin)
        planned = [step for step in scenario.plan(SETUP) if step.intro not in LEFT_OUT]
        names_nodes = "$" in planned[0].commands[0].line
        steps = [_told(step, shown, finds_roles=number == 0 and names_nodes) for number, step in enumerate(planned)]
        page = before + begin + "\n".join(steps) + end + rest.partition(end)[2]
    return page


def _told(step, shown, *, finds_roles):
    """A step as a paragraph, its commands, and what they print."""
    words = re.sub(r"\$\w+", r"`\g<0>`", step.intro)
    lines = [command.line for command in filter(None, [*step.commands, step.terminal_view]) if command.line not in LEFT_OUT]
    commands = "find_roles\n" if finds_roles else ""
    for line in lines:
        template = next((typed for start, typed in TYPED.items() if line.startswith(start)), "{}")
        commands += template.format(line) + "\n"
    told = f"{textwrap.fill(words, 140)}\n\n```sh\n{commands}```\n"
    if all(line.startswith(CONFIRMING) for line in lines):
        return told
    return f"{told}\n```text\n{shown.get(commands) or ''}```\n"


def replay(file, directory, before=lambda text: None):
    """Run the commands of a page, and compare what they print; with UPDATE_TOUR, write it into the page instead.

    `before` gets the text that leads up to each block. An output that begins with `…` is an excerpt, and is only compared.
    """
    page, updated, at = file.read_text("utf-8"), "", 0
    with contextlib.closing(Shell(directory)) as shell:
        for block in blocks(page):
            if block.shown is None:
                seen = shell.run(f"trap 'echo {_FAILED}' ERR\n{block.commands}trap - ERR")
                assert _FAILED not in seen, f"{block.commands}\nprinted:\n{seen}"
                continue
            before(lead := page[at : block.span[0]])
            seen = shell.run(block.commands)
            if block.shown.startswith("…"):
                assert is_shown("\n".join(form(seen)), "\n".join(form(block.shown))), f"{block.commands}\nprinted:\n{seen}"
                seen = block.shown
            updated, at = updated + lead + seen, block.span[1]
            assert os.environ.get("UPDATE_TOUR") or form(seen) == form(block.shown), f"{block.commands}\nprinted:\n{seen}"
    if os.environ.get("UPDATE_TOUR"):
        file.write_text(updated + page[at:], "utf-8")


class Shell:
    """A bash that reads commands from a pipe and writes to a terminal."""

    def __init__(self, directory, name="tour"):
        self._main, terminal = pty.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 50, COLUMNS, 0, 0))
        kept = {name: value for name, value in os.environ.items() if not name.startswith(("VOTESYNC", "COMPOSE", "COLUMNS"))}
        environment = {**kept, "PATH": install_script(directory), "TERM": "xterm-256color", "NO_COLOR": "1"}
        environment["TTY_INTERACTIVE"] = "0"  # `up` and `down` print only their summary
        self._program, self._place = directory / "bin" / "votesync", directory / name
        self._place.mkdir()
        self._bash = subprocess.Popen(
            ["bash", "--norc", "--noprofile"],
            cwd=self._place,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=terminal,
            stderr=terminal,
            start_new_session=True,
        )
        os.close(terminal)
        self._blocks = 0

    def run(self, commands, seconds=LIMIT, interrupt_after=None):
        """Run a block, and return what a person sees, without progress.

        `interrupt_after` is a regular expression. As soon as the output matches it, the running command gets a Ctrl-C.
        A signal can end a write to a terminal in the middle of a character, so only other output has to be valid UTF-8.
        """
        errors = "replace" if interrupt_after else "strict"
        self._blocks += 1
        end = f"--- end of block {self._blocks} ---"
        assert self._bash.stdin is not None
        self._bash.stdin.write(f"{commands}\necho '{end}'\n".encode())
        self._bash.stdin.flush()
        seen, limit = b"", time.monotonic() + seconds
        while end.encode() not in seen:
            assert time.monotonic() < limit, f"not done after {seconds:g} s: {commands}\n{seen.decode(errors='replace')}"
            if select.select([self._main], [], [], 0.2)[0]:
                seen += os.read(self._main, 65536)
            if interrupt_after and re.search(interrupt_after, seen.decode(errors="replace")):
                interrupt_after = None
                (running,) = psutil.Process(self._bash.pid).children()
                running.send_signal(signal.SIGINT)
        lines = seen.decode(errors=errors).replace("\r\n", "\n").split(end)[0].splitlines()
        return "".join(line.rstrip(" ") + "\n" for line in lines if not _DROPPED.match(line))

    def close(self):
        """End the shell, and take the cluster down, whatever became of the tour."""
        os.killpg(self._bash.pid, signal.SIGKILL)
        self._bash.wait()
        os.close(self._main)
        down = [str(self._program), "down", "-v"]
        subprocess.run(down, cwd=self._place, capture_output=True, check=True, timeout=LIMIT)
