"""Makes every `votesync` command that is suggested to the user, so that it acts on the same project when it is pasted.

A suggested command repeats the `-p`, `--file` and `--engine` of the command that is running. Pasted into the same shell, it
therefore finds the same project. Code that suggests a command for another project, such as the one of a demo, passes a
`ProjectFlags` of its own. A test fails for a command that is written out anywhere else.
"""

import contextlib
import os
import re
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, replace
from pathlib import Path

from votesync_cli.support import system
from votesync_cli.support.programs import find_compose

# A suggested command in a text: in backticks, or from a colon or an indentation to the end of the line or a wide gap.
COMMAND_PATTERN = re.compile(r"`votesync [^`]+`|(?:(?<=: )|(?<=  ))votesync(?: \S+)+")
_QUOTED = re.compile(r"""(['"]).*?\1""")


@dataclass(frozen=True, slots=True)
class ProjectFlags:
    """The options that select a project and its engine; None where the default is right.

    The others are options of `up`, as they are typed. Every suggested `up` gets the `up_options`, which the compose file may
    not have yet. An `up` that has failed advises another attempt with the options that have had no lasting effect:
    `retry_before_start` if no service has run, and otherwise `retry_after_start`. `repeated` is the one that applies.
    If another command is starting the services, `in_place_of_up` has its words, and the advice is to repeat that command.
    `is_up` says that the running command is `up` itself, so that advice may name one of its options alone.
    """

    project: str | None = None
    file: Path | None = None
    engine: str | None = None
    up_options: tuple[str, ...] = ()
    retry_before_start: tuple[str, ...] = ()
    retry_after_start: tuple[str, ...] = ()
    repeated: tuple[str, ...] = ()
    in_place_of_up: str = ""
    is_up: bool = False


_of_this_thread: ContextVar[ProjectFlags] = ContextVar("project_flags")
_of_open_blocks = [ProjectFlags()]  # the threads that a command starts have no context, and use the first, newest entry


@contextlib.contextmanager
def advise_for(flags: ProjectFlags) -> Iterator[None]:
    """Add these options to the commands that are suggested during the block."""
    token = _of_this_thread.set(flags)
    _of_open_blocks.insert(0, flags)  # in front, since `remove` takes the first equal entry
    try:
        yield
    finally:
        _of_open_blocks.remove(flags)
        _of_this_thread.reset(token)


def get_project_flags() -> ProjectFlags:
    """Return the options that suggested commands get now."""
    return _of_this_thread.get(_of_open_blocks[0])


def format_command_line(words: str, flags: ProjectFlags | None = None) -> str:
    """Return `votesync` with these words and the options that select the project. An option among the words is not repeated."""
    flags = flags or get_project_flags()
    options = {"-p": flags.project, "--file": flags.file, "--engine": flags.engine}
    given = _QUOTED.sub("", words).split()  # the command of a custom node may have a -p of its own
    added = [f"{name} {quote_word(value)}" for name, value in options.items() if value and name not in given]
    if given[:1] == ["up"]:
        is_retry = given[1:] in ([], ["--no-wait"])  # one with settings of its own is other advice
        options_of_up = dict.fromkeys((*(flags.repeated if is_retry else ()), *flags.up_options))
        added = [option for option in options_of_up if option.split()[0] not in given] + added
    return " ".join(["votesync", words, *added])


def format_command(words: str, flags: ProjectFlags | None = None) -> str:
    """Return the same in backticks, for use in a sentence."""
    return f"`{format_command_line(words, flags)}`"


def get_retry_flags(*, has_started: bool) -> ProjectFlags:
    """Return the options for another attempt of an `up` that fails now. `has_started` says whether services have run."""
    flags = get_project_flags()
    return replace(flags, repeated=flags.retry_after_start if has_started else flags.retry_before_start)


def format_retry(words: str = "up", *, has_started: bool = False) -> str:
    """Return a command in backticks for the hint of an error, which may be one that ends `up`."""
    flags = get_retry_flags(has_started=has_started)
    return format_command(flags.in_place_of_up if words == "up" and flags.in_place_of_up else words, flags)


def format_up_option(option: str) -> str:
    """Return an option of `up` for a hint. Other commands that start a cluster lack it, so they name `up` too."""
    return option if get_project_flags().is_up else f"`up {option}`"


def advise_fresh_start(directory: Path) -> str:
    """Return the one advice for a project in `directory` whose file may be older than the code of the user's nodes."""
    # Below a project's directory, `up --fresh` would create another project.
    is_below = get_project_flags().file is None and directory.resolve() in Path.cwd().parents
    place = f" in {directory}" if is_below else ""
    return f"To test the current code, run {format_command('up --fresh')}{place}."


def format_fresh_chaos(options: str) -> str:
    """Return the command line that starts over under `chaos` with these options."""
    return format_command_line(f"chaos {options} --fresh")


def format_command_list(steps: Sequence[tuple[str, str]], flags: ProjectFlags | None = None) -> list[str]:
    """Return an indented line for each pair of a command's words and its effect, with the effects aligned."""
    commands = [format_command_line(words, flags) for words, _ in steps]
    width = max(map(len, commands))
    return [f"  {command:<{width}}  {effect}" for command, (_, effect) in zip(commands, steps, strict=True)]


def name_compose() -> str:
    """Return how Compose is called on this machine."""
    command, _ = find_compose()
    return " ".join(command) or "docker compose"


def format_compose_command(words: str, flags: ProjectFlags | None = None) -> str:
    """Return a command of Compose in backticks, with the options that select the project."""
    flags = flags or get_project_flags()
    options = [f"{name} {quote_word(value)}" for name, value in (("-p", flags.project), ("-f", flags.file)) if value]
    return f"`{' '.join([name_compose(), *options, words])}`"


def add_project_flags(text: str) -> str:
    """Add the options to the commands in backticks in a text that was written without them, by a node or as a constant."""
    return re.sub(r"`votesync ([^`]+)`", lambda match: format_command(match[1]), text)


def quote_word(word: str | os.PathLike[str]) -> str:
    """Return a path or another argument as it has to be typed into this platform's shell."""
    return system.shell_quote(os.fspath(word))


def advise_on_lost_majority() -> str:
    """Return the last resort. It needs the whole cluster in view, so no node gives it to a client."""
    return f"If a majority of the nodes is gone for good, see {format_command('recover')}."
