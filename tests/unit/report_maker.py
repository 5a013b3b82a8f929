"""Reports of made-up runs, put together as the command does it."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path

from tests.unit.run_maker import RunMaker
from votesync_cli.insight.report.clients import OrderReader, clients
from votesync_cli.insight.report.model import Material, RunReport, build_report
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.history import Histories
from votesync_cli.verify.reader import BlockBatch, read
from votesync_cli.verify.vote_evidence import load_votes


def reported(maker: RunMaker, directory: Path) -> RunReport:
    """The report of a run with all its evidence but the journals."""
    run = maker.keep(directory / "run")
    histories = Histories()
    for path in sorted((run / "history").iterdir()):
        histories.read_file(path)
    found = maker.recording()
    people = clients(histories, found.base)
    book = load_votes(line.encode() for log in maker.logs.values() for line in log)
    order = OrderReader(histories, people.sends)
    for piece in read(io.BytesIO(bytes(maker.file))):
        if isinstance(piece, BlockBatch):
            order.feed(piece)
    verdict = check(run / "output.txt", Evidence(histories, book))
    named = replace(verdict, file="output.txt")
    return build_report(Material("made", "output.txt", found, people, named, (), order.result(), "the histories"))
