"""Programs that read the output of a released version: the same commands give the same exit codes and JSON fields today."""

import pytest

from tests.released import record
from tests.released.replay import RELEASES, cases
from tests.released.versions import ROOT

VARYING = {".counters", ".votes.states", ".order.clients"}  # their keys are what has happened so far, or names of sessions
VARYING |= {f"{row}.{field}" for row in ("", ".verdict[]") for field in ("messages_by_client", "facts.file.by_client")}


def find_lost_fields(then, today):
    """Return the fields that are gone or have another type, where today's output has the object that held them."""
    lost = []
    for path, types in then.items():
        parent = path.rpartition(".")[0]
        holder = today.get(parent) or today.get(f"{parent}.") or ()
        if path in today:
            if not {*types} & {*today[path]} and ["NoneType"] not in (types, today[path]):
                lost.append(path)
        elif "dict" in holder and not path.endswith(("[]", "<n>")) and parent not in VARYING:
            lost.append(path)
    return lost


def test_a_renamed_field_and_a_changed_type_are_noticed():
    then = {".": ["dict"], ".id": ["num"], ".leader": ["num"], ".nodes": ["list"], ".nodes[]": ["dict"], ".nodes[].id": ["num"]}
    today = {".": ["dict"], ".id": ["str"], ".head": ["num"], ".nodes": ["list"]}
    assert find_lost_fields(then, today) == [".id", ".leader"]


@pytest.mark.long
@pytest.mark.parametrize("play", record.PLAYS, ids=lambda play: play.__name__.removeprefix("play_"))
def test_the_same_commands_give_the_same_fields(play, tmp_path):
    version = record.Version(ROOT, tmp_path)
    try:
        play(version)  # checks the exit codes
    finally:
        version.remove_clusters()
    today = {(case["in"], *case["args"]): case["fields"] for case in version.cases if "fields" in case}
    released = [case for release in RELEASES for case in cases(release) if case.fields and case.exit_code == 0]
    comparable = [case for case in released if (case.project, *case.words) in today]
    assert comparable
    lost = {case.text: find_lost_fields(case.fields, today[case.project, *case.words]) for case in comparable}
    assert not {text: paths for text, paths in lost.items() if paths}
