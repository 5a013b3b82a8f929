"""Shows where each node of a run that hangs is waiting. Python prints its threads when it gets SIGABRT."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import takewhile
from operator import eq
from pathlib import Path, PurePosixPath

from votesync_cli.cluster.engines.base import Containers, Engine
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.result import PagePart, Quote
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.printed_errors import escape_for_terminal
from votesync_cli.verify.readers.quoting import join_names

# All get the signal at once, so that none goes on because another has ended. A limit of 1 also keeps a core out of a pipe.
_ABORT = """
import contextlib, os, pathlib, resource, signal, time
found = []
for process in pathlib.Path("/proc").glob("[0-9]*"):
    with contextlib.suppress(OSError):
        if any(each in (process / "cgroup").read_text() for each in {ids}) and "python" in (process / "exe").readlink().name:
            found.append(int(process.name))
            resource.prlimit(found[-1], resource.RLIMIT_CORE, (1, 1))
for number in signal.SIGSTOP, signal.SIGABRT, signal.SIGCONT:
    for process in found:
        with contextlib.suppress(OSError):
            os.kill(process, number)
    time.sleep(0.3 * bool(found))
"""
_DUMP = "Fatal Python error: Aborted"
_FRAME = re.compile(r'File "([^"<]+)", line (\d+) in ')
_LIBRARY = re.compile(r"/lib(?:64)?/python\d")
_READ_LINES = 2000


def show_waiting_nodes(engine: Engine, containers: Containers, project: ComposeProject) -> Iterator[PagePart]:
    """End the Python programs, and yield the lines at which they waited. Of other nodes, yield what they printed last."""
    running = [each for each in engine.observe(project) if each.state == "running"]
    with suppress_and_log(VotesyncError):  # then the last lines have to do
        containers.run_helper(project, "signal", _ABORT.format(ids=list(containers.name_containers(project))))
    places = defaultdict[tuple[str, str], list[str]](list)
    last_lines = []
    for service in running:
        lines = engine.last_lines(project, service.service, _READ_LINES)
        for place in (frames := find_own_frames(lines)):
            places[place].append(service.service)
        if service.role == "node" and not frames:
            last_lines += [(service.service, escape_for_terminal(line)) for line in lines if line.strip()][-1:]
    for (file, number), names in places.items():
        yield f"{join_names(names)} {'wait' if names[1:] else 'waits'} at line {number} of {escape_for_terminal(file)}:"
        yield Quote(((number, escape_for_terminal(_read_source(project.directory, file, int(number)))),))
    if last_lines:
        yield from ("The last line that each node has printed:", Quote(tuple(last_lines)))


def find_own_frames(lines: Sequence[str]) -> list[tuple[str, str]]:
    """Return the file and the line of each thread's innermost frame that is not in Python's library."""
    threads = re.split(r"\(most recent call first\)", "\n".join(lines).partition(_DUMP)[2])
    own = ([frame for frame in _FRAME.findall(thread) if not _LIBRARY.search(frame[0])] for thread in threads)
    return list(dict.fromkeys(frames[0] for frames in own if frames))


def _read_source(directory: Path, file: str, number: int) -> str:
    """Return a line of the project's file whose path ends most like this one in a container, if only one text is possible."""
    wanted = PurePosixPath(file).parts[::-1]
    texts = defaultdict[int, set[str]](set)
    for path in directory.rglob(wanted[0]):
        with suppress_and_log(OSError, IndexError):
            line = path.read_text("utf-8-sig", "replace").splitlines()[number - 1]
            texts[sum(1 for _ in takewhile(bool, map(eq, wanted, path.parts[::-1], strict=False)))].add(line.strip())
    best = texts[max(texts, default=0)]
    return best.pop() if len(best) == 1 else "…"
