"""`votesync file`: print the shared file; if each node has a copy of it, the furthest one."""

from __future__ import annotations

import contextlib
import json
import sys
import time
from collections.abc import Iterator
from typing import Annotated

import typer

from node_runtime.client.entries import Entry, Parser
from votesync_cli.common import Common
from votesync_cli.engines.context import is_elsewhere, joined, open_engine, read_project
from votesync_cli.engines.polling import POLL
from votesync_cli.errors import Inconclusive, VotesyncError
from votesync_cli.flags import point_in_time
from votesync_cli.jsonlines import pick
from votesync_cli.progress import say
from votesync_cli.project.services import ComposeProject

PIECE = 1024 * 1024

FollowOption = Annotated[bool, typer.Option("--follow", help="Wait for new messages.")]


MessagesOption = Annotated[bool, typer.Option("--messages", help="Print the texts of the messages only, one a line.")]
SessionOption = Annotated[str | None, typer.Option("--session", metavar="NAME", help="Only messages of this session.")]
SinceOption = Annotated[
    str | None,
    typer.Option("--since", metavar="TIME", help="Only messages sent since then: 90s, 10m, 2h, or 2026-01-31T12:00:00."),
]


def file(
    common: Common,
    follow: FollowOption = False,
    messages: MessagesOption = False,
    session: SessionOption = None,
    since: SinceOption = None,
) -> int:
    """Print the shared file. If each node has a copy of it, print the furthest one.

    Examples:
      votesync file | tail
      votesync file --follow              wait for new messages; Ctrl-C stops
      votesync file --messages            the texts only
      votesync file --session 2 --json    those of client 2, with time and place
    """
    project = read_project(common)
    with contextlib.suppress(KeyboardInterrupt):
        if messages or session is not None or since is not None:
            after = point_in_time(since, time.time()) if since is not None else 0.0
            for entry in _entries(_pieces(common, project, follow=follow)):
                if session in (None, entry.session) and entry.time.timestamp() >= after:
                    sys.stdout.write((_row(entry) if common.json else entry.text) + "\n")
                    sys.stdout.flush()
        elif common.json:
            for number, line in enumerate(joined(_pieces(common, project, follow=follow)), 1):
                sys.stdout.write(json.dumps({"line": number, "text": line.decode()}, ensure_ascii=False) + "\n")
                sys.stdout.flush()
        else:
            for piece in _pieces(common, project, follow=follow):
                sys.stdout.buffer.write(piece)
                sys.stdout.buffer.flush()
    return 0


def _entries(pieces: Iterator[bytes]) -> Iterator[Entry]:
    parser = Parser()
    return filter(None, (parser.feed(line + b"\n") for line in joined(pieces)))


def _row(entry: Entry) -> str:
    facts = pick(entry, "text", "session") | {"time": entry.time.isoformat()} | pick(entry, "node", "offset")
    return json.dumps(facts, ensure_ascii=False)


def _pieces(common: Common, project: ComposeProject, *, follow: bool) -> Iterator[bytes]:
    """The file from its beginning. Another copy continues where one stops: each is a prefix of the furthest."""
    place = 0
    with contextlib.ExitStack() as stack:
        engine = None
        if is_elsewhere(common, project):
            try:
                engine = stack.enter_context(open_engine(common, project))
            except VotesyncError as error:
                say(f"note: this is only what was copied to this machine: {error.message}")
        while True:
            with contextlib.suppress(FileNotFoundError), project.output.open("rb", buffering=0) as stream:
                stream.seek(place)
                while piece := stream.read(PIECE):
                    place += len(piece)
                    yield piece
            while engine is not None and (piece := engine.news(project, place, 1.0 if follow else 0.0)):
                place += len(piece)
                yield piece
            if not follow:
                break
            time.sleep(POLL)
    if not place and not project.output.exists():
        raise Inconclusive(f"There is no {project.output} yet.", "It appears with the first message: votesync send hello")
