"""Repeats a run that has failed for a reason other than the graded node, such as a port that was taken while it was down."""

from collections.abc import Callable

from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.output.progress import print_progress

ATTEMPTS = 3


def retry_run[Result](
    run: Callable[[], Result], name: str, notes: list[str], is_unsettled: Callable[[Result], bool] = lambda _: False
) -> Result:
    """Return the result of `run`, which starts a new cluster each time. Each repetition is announced, and added to `notes`.

    A result that `is_unsettled` counts only in the last attempt.
    Raises: EnvironmentFault, but never CommandFailed, whose exit code would say that the node breaks a promise.
    """
    for _ in range(ATTEMPTS - 1):
        try:
            result = run()
            if not is_unsettled(result):
                return result
            reason = "The nodes kept sending messages but did not answer, as when a busy machine delays an election."
        except (EnvironmentFault, CommandFailed) as error:
            reason = error.message
        notes.append(f"{name} was started again, which does not count against the node. {reason}")
        print_progress(notes[-1])
    try:
        return run()
    except CommandFailed as error:
        raise EnvironmentFault(f"The run could not be played, so there is no verdict. {error.message}", error.hint) from error
