"""Reports of made-up runs, made by the command's own code."""

from __future__ import annotations

import contextlib
from pathlib import Path

from tests.unit.run_maker import RunMaker
from votesync_cli.commands.report import report_on
from votesync_cli.insight.report.model import RunReport
from votesync_cli.runs.case import Case


def reported(maker: RunMaker, directory: Path) -> RunReport:
    """The report of a run with all its evidence but the journals."""
    run = maker.keep(directory / "made")
    with contextlib.chdir(run):
        return report_on(Case.recorded(run))
