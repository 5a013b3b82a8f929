"""Moves the journals between this machine and the hosts, for `recover` and for a cluster that comes from this machine."""

import shutil
from pathlib import Path

from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.engines.swarm import mirror
from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.recovery import RecoveryDir
from votesync_cli.cluster.project.services import JOURNAL_DIR, OUTPUT_FILE, ComposeProject
from votesync_cli.cluster.project.uploads import VOTER_FILES

_CHUNK = 4 * 1024 * 1024


def fetch_states(supervisors: Supervisors, project: ComposeProject, target: Path) -> None:
    """Copy the term and the watermark of each node that answers to `target/<service>`; the others get no directory."""

    def fetch(name: str) -> None:
        with supervisors.connect(project, name) as link:
            for file in mirror.remote_files(link):
                if file.name in {f"data/{each}" for each in VOTER_FILES}:
                    mirror.fetch_file(link, file, target / name / file.name.removeprefix("data/"))

    query_in_parallel([name for name, service in supervisors.list_services(project).items() if service.role == "node"], fetch)


def upload_journal(project: ComposeProject, name: str, link: SupervisorConnection) -> None:
    """Send a new node the journal and the file that are set aside for it, if there are any.

    Raises: VotesyncError.
    """
    staging = RecoveryDir(project)
    data_dir = staging.uploads / name
    if not data_dir.is_dir():
        return
    for output in filter(Path.exists, (data_dir / OUTPUT_FILE, staging.output)):  # its own copy, or the recovered file
        _upload(link, output, mirror.REMOTE_OUTPUT)
    voter_files = filter(Path.exists, (data_dir / each for each in VOTER_FILES))
    # The state file comes last: the supervisor starts a node by itself as soon as that exists.
    for path in (*sorted((data_dir / JOURNAL_DIR).iterdir()), *voter_files):
        _upload(link, path, f"data/{path.relative_to(data_dir).as_posix()}")


def delete_upload(project: ComposeProject, name: str) -> None:
    """Delete what was prepared for a node that has started: it must never start from that again."""
    staging = RecoveryDir(project)
    shutil.rmtree(staging.uploads / name, ignore_errors=True)
    if staging.uploads.is_dir() and not any(staging.uploads.glob("*")):
        shutil.rmtree(staging.path, ignore_errors=True)


def _upload(link: SupervisorConnection, path: Path, name: str) -> None:
    with translate_os_errors(path), path.open("rb") as stream:
        size = path.stat().st_size
        for start in range(0, max(size, 1), _CHUNK):
            chunk = stream.read(_CHUNK)
            is_last = start + _CHUNK >= size
            link.ask("write", chunk.rstrip(b"\0"), 60.0, file=name, start=start, length=len(chunk), last=is_last)
