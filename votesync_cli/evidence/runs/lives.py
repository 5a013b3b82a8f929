"""The record of lives, `lives.jsonl`: which services votesync has started, has seen, and has meant to end.

A life is one run of one container or process. The file only grows, so several commands may write to it at once.
"""

import contextlib
import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from votesync_cli.cluster.deploy.failures import has_ended
from votesync_cli.cluster.deploy.fates import Entry, assume_entries, identify_life
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, separate_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import parse_json_lines, pick_attributes
from votesync_cli.support.system import sync_path

HEADER = {"votesync": "lives", "format": 1}
_LIFE_FIELDS = ("container", "previous_end", "may_finish")


def read_entries(run: store.Run, services: Iterable[ServiceState]) -> list[Entry]:
    """Return a run's record. For a run from before 0.22.0, it is made up from these services. Raises: OSError."""
    path = run.path / store.LIVES
    if not path.is_file():
        return assume_entries(services)
    entries = []
    for row in parse_json_lines(path.read_bytes().splitlines()[1:]):
        with suppress_and_log(KeyError, TypeError, ValueError):  # a full disk may have cut a line
            fields: dict[str, Any] = store.parse_service(row) | {name: row[name] for name in _LIFE_FIELDS}
            entries.append(Entry(row["verb"], ServiceState(**fields)))
    return entries


def append_entries(run: store.Run, entries: Iterable[Entry]) -> None:
    """Add entries to a run's record. Raises: OSError, EnvironmentFault."""
    rows = [{"verb": verb, **pick_attributes(service, *store.SERVICE_FIELDS, *_LIFE_FIELDS)} for verb, service in entries]
    append_rows(run, store.LIVES, rows if (run.path / store.LIVES).exists() else [HEADER, *rows])
    if any(row["verb"] == "end" for row in rows):  # a power cut may follow the act
        sync_path(run.path / store.LIVES)


def append_rows(run: store.Run, name: str, rows: Sequence[dict[str, Any]]) -> None:
    """Add lines of JSON to a file of a run. Raises: OSError, EnvironmentFault."""
    if rows:
        separate_file(run.path / name)
        with (run.path / name).open("ab", buffering=0) as stream:
            stream.write("".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows).encode())
        chown_to_invoking_user(run.path / name)


def record_lives(
    project: ComposeProject, services: Sequence[ServiceState], *, started: Collection[str] = (), ending: Collection[str] = ()
) -> None:
    """Add to the open run what is new in these `services`: votesync has `started` some, and is `ending` some."""
    if run := store.current_run(project):
        with store.warn_on_failure("the states of the services are not recorded"):
            known = read_entries(run, services)
            seen = {each.service: pick_attributes(each, *store.SERVICE_FIELDS) for verb, each in known if verb == "see"}
            entries = [] if (run.path / store.LIVES).exists() else known
            if not known:
                entries += _list_earlier_intents(project, services)
            entries += [Entry("start", each) for each in services if each.service in started]
            entries += [Entry("end", each) for each in services if each.service in ending]
            news = (each for each in services if pick_attributes(each, *store.SERVICE_FIELDS) != seen.get(each.service))
            append_entries(run, [*entries, *(Entry("see", each) for each in news)])


def _list_earlier_intents(project: ComposeProject, services: Sequence[ServiceState]) -> list[Entry]:
    """Return what the previous run has meant to end of these services, which outlast it if its `down` was cut short."""
    lives = {identify_life(each) for each in services if each.started_at}
    entries = (entry for run in store.project_runs(project)[-2:-1] for entry in read_entries(run, ()))
    return [entry for entry in entries if entry.verb == "end" and identify_life(entry.service) in lives]


def record_ending(project: ComposeProject, services: Sequence[ServiceState], names: Collection[str]) -> None:
    """Record these `services`, and the intent to kill, stop or remove those with these names that still run."""
    record_lives(project, services, ending=[each.service for each in services if each.service in names and _may_run(each)])


@contextlib.contextmanager
def record_change(
    engine: Engine, project: ComposeProject, before: Sequence[ServiceState], ending: Collection[str], *, starts: bool = True
) -> Iterator[None]:
    """Return the context in which a command `starts` services, and kills, stops or removes those that it is `ending`."""
    run = store.current_run(project)
    record_ending(project, before, ending)
    try:
        yield
    except BaseException:
        starts = True  # some that it meant to end may still run
        raise
    finally:
        if starts and run and getattr(store.current_run(project), "path", None) == run.path:  # a new run has its first lives
            with store.warn_on_failure("the states of the services are not recorded"):
                after = engine.observe(project)
                old = {(each.service, each.started_at) for each in before if each.started_at or _may_run(each)}
                new = (each for each in after if (each.service, each.started_at) not in old and not each.restarts)
                survivors = (each for each in after if each.service in ending and _may_run(each))
                record_lives(project, after, started={each.service for each in (*new, *survivors)})


def _may_run(service: ServiceState) -> bool:
    return not has_ended(service) or service.live_state != service.state
