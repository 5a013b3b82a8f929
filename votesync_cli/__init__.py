"""votesync's command line: it writes a compose file, runs it on an engine, and verifies the result.

Each folder answers one question, and imports only those below it:

    live/        What happens right now?             the server of the live page
    demo/        What can I show a class?            scenarios, played step by step
    grading/     How good is a student's node?       grade, compare, and the teachers' scripts
    lab/         How does a program get a cluster?   `Cluster` and the pytest plugin
    commands/    What can I type?                    one module for each command; `app` lists them
    views/       How is it shown?                    tail, top, timeline, report, explain, bench
    operations/  How is a project changed?           start, remove, recover, send
    chaos/       How is it broken on purpose?        faults, and random plans of them
    evidence/    What happened?                      vote logs and recorded runs
    verify/      Was it right?                       the checker
    cluster/     What should run, and what does?     the compose file, the engines, and the plan that brings them together
    output/      How does text reach a terminal?     streams, progress, suggested commands
    support/     What does every folder need?        other programs, the operating system, the debug log

For example, `commands/up` calls `operations/up`. That reads the file with `cluster/project`, plans the changes with
`cluster/deploy`, and has one of `cluster/engines` make them. The command returns a result, and `views/page` prints it.

`errors`, `result` and `global_options` have the values that all commands use.
"""

from votesync.own_runtime import add_finder_if_hidden  # before any module imports `node_runtime`

TYPE_CHECKING = False  # not from `typing`: Ctrl-C during that import would come before `__main__` can handle it
if TYPE_CHECKING:
    from typing import Any

    from votesync_cli.lab.cluster import Cluster

__all__ = ["Cluster"]


def __getattr__(name: str) -> Any:
    """Import `Cluster` on first use, so that `votesync --help` stays fast."""
    if name != "Cluster":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    add_finder_if_hidden()  # the program may have changed `sys.path` since it imported this package
    from votesync_cli.lab.cluster import Cluster

    return Cluster
