"""Faults outlast a restart of their node, and nothing else."""

import json
from typing import Any

import pytest

from node_runtime.net.faults.rules import FaultController, LinkFaults
from node_runtime.net.faults.store import load_faults, remove_faults, save_faults

SECOND = 1_000_000


def panel() -> FaultController:
    return FaultController(LinkFaults(0, range(3)), range(3), allowed=True, on_change=lambda _: None)


FAULTS: list[dict[str, Any]] = [
    {"kind": "cut", "to": [1]},
    {"kind": "delay", "amount": 20, "jitter": 5, "seed": 7},
    {"kind": "skew", "amount": -250, "for_ms": 5000},
    {"kind": "eio", "from": [0]},
]


@pytest.mark.parametrize("request_", FAULTS, ids=lambda fault: fault["kind"])
def test_a_fault_is_the_same_after_a_restart_less_the_time_that_has_passed(request_, tmp_path):
    path, before, after = str(tmp_path / "faults"), panel(), panel()
    assert before.handle({"op": "fault", **request_}, 100 * SECOND)["applied"]
    save_faults(path, before.requests(101 * SECOND), 101 * SECOND)
    after.restore(load_faults(path, 103 * SECOND), 103 * SECOND)
    assert after.handle({"op": "faults"}, 103 * SECOND) == before.handle({"op": "faults"}, 103 * SECOND)
    assert len(load_faults(path, 106 * SECOND)) == ("for_ms" not in request_), "its time is over"


def test_a_recreated_container_has_none(tmp_path):
    path = tmp_path / "faults"
    save_faults(str(path), FAULTS, 0)
    assert len(load_faults(str(path), 0)) == 4
    path.write_text(json.dumps(json.loads(path.read_text()) | {"machine": "a1b2c3d4e5f6"}))
    assert not load_faults(str(path), 0)


def test_a_node_that_is_down_is_healed_too(tmp_path):
    path = tmp_path / "faults"
    save_faults(str(path), FAULTS, 0)
    remove_faults(str(path), lambda rule: rule.kind in ("cut", "eio"))
    assert [fault["kind"] for fault in load_faults(str(path), 0)] == ["delay", "skew"]
    remove_faults(str(path), lambda rule: True)
    assert not path.exists()
    remove_faults(str(path), lambda rule: True)


def test_what_another_version_wrote_harms_nobody(tmp_path):
    path = tmp_path / "faults"
    save_faults(str(path), [{"kind": "melt", "from": [0]}, FAULTS[0] | {"from": [0]}], 0)
    assert [rule["kind"] for rule in panel().restore(load_faults(str(path), 0), 0)] == ["cut"]
    path.write_text("[]")
    assert not load_faults(str(path), 0)
