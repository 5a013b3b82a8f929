"""The errors of the command line. Each has a description of the problem, a hint at the solution, and an exit code.

The exit codes are explained in docs/reference/exit-codes.md.
"""

import contextlib
import sys
from collections.abc import Iterable, Iterator
from difflib import get_close_matches

OPEN_FILES_HINT = "Allow more open files: ulimit -n 8192"
_AIRPLAY_PORTS = (5000, 7000)


class VotesyncError(Exception):
    """Base class of the errors that a command or a method of `Cluster` may raise.

    Attributes:
        message: A sentence about the problem.
        hint: A sentence about the solution.
        exit_code: The exit code of a command that ends with this error (docs/reference/exit-codes.md).
    """

    exit_code = 1

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint

    def __reduce__(self) -> tuple[object, ...]:
        """Unpickle without calling `__init__`, so that an error raised by `Cluster` can leave a process pool."""
        return BaseException.__new__, (type(self), *self.args), vars(self)


class CheckFailed(VotesyncError):
    """A check failed: the file violates a rule, a client failed, a node is not healthy."""


class CommandFailed(VotesyncError):
    """The command could not do what it was asked to."""


class UsageError(VotesyncError):
    """Wrong usage: an unknown option, a value out of range, a node that does not exist."""

    exit_code = 2


class ComposeFileError(UsageError):
    """The compose file is invalid.

    Attributes:
        file: The name of the file.
        line: The number of the line with the mistake.
        message: A sentence about the problem. The constructor puts `file:line:` in front of it.
        hint: A sentence about the solution.
    """

    def __init__(self, file: str, line: int, message: str, hint: str) -> None:
        super().__init__(f"{file}:{line}: {message}", hint or "Fix that line.")
        self.file = file
        self.line = line
        self.has_own_hint = bool(hint)
        self.is_left_to_compose = False  # True if votesync cannot follow the line, which may be right for Compose


class Inconclusive(VotesyncError):
    """There was nothing to check."""

    exit_code = 3


@contextlib.contextmanager
def reserve_exit_code_for_fail() -> Iterator[None]:
    """Let an error end a check with the exit code of INCONCLUSIVE in place of 1, which there means FAIL."""
    try:
        yield
    except VotesyncError as error:
        if error.exit_code == 1:
            error.exit_code = Inconclusive.exit_code
        raise


class EnvironmentFault(VotesyncError):
    """A problem of the machine: Docker is not running, a permission is missing, a port is in use, a disk is full."""

    exit_code = 4


class BuildFailed(EnvironmentFault):
    """An image cannot be built because of its Dockerfile, or of a step in it."""


class TimedOut(VotesyncError):
    """Something did not happen in time."""

    exit_code = 124


class Interrupted(VotesyncError):
    """The user pressed Ctrl-C, and any changes have been rolled back."""

    exit_code = 130


def nearest(word: str, choices: Iterable[str]) -> str:
    """Return the one of `choices` that a user probably meant by `word`, or "" if none is similar."""
    matches = get_close_matches(word.lower(), list(choices), n=1)
    return matches[0] if matches else ""


def check_format(what: str, number: object, newest: int) -> None:
    """Check the version number of a stored format, before anything else is read.

    Args:
        what: The name of the file or run, for the error message.
        number: The version number that is stored there.
        newest: The highest version number that this votesync reads.

    Raises:
        EnvironmentFault: A later version of votesync has written the data.
    """
    if isinstance(number, int) and number > newest:
        raise EnvironmentFault(
            f"{what} was written by a newer votesync (format {number}; this one reads up to {newest}).", "Update this votesync."
        )


def check_range(option: str, value: float, least: float, most: float) -> None:
    """Check that `value` is between `least` and `most`, inclusive. `option` is the name of the value in the error message.

    Raises:
        UsageError: The value is out of range. The hint spells the bounds out in full, so that they can be typed.
    """
    if not least <= value <= most:
        raise UsageError(f"{option} cannot be {value:.16g}.", f"It must be a number from {least:.16g} to {most:.16g}.")


def advise_on_taken_port(port: int) -> str:
    """Return the hint for a port that cannot be published, because another program listens on it."""
    own = "or in `ports` if you wrote that"
    if sys.platform == "darwin" and port in _AIRPLAY_PORTS:
        return f"On a Mac, that is usually AirPlay Receiver. Publish another port, such as `up --publish 5100`, {own}."
    commands = {"darwin": f"lsof -nP -iTCP:{port} -sTCP:LISTEN", "win32": f"netstat -ano | findstr :{port}"}
    command = commands.get(sys.platform, f"ss -ltnp 'sport = :{port}'")
    return f"Stop the program that uses it (`{command}` shows it), or publish another port (`up --publish PORT`, {own})."
