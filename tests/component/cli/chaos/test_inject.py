"""Faults in an in-memory cluster of five nodes, which use the real fault code for their links."""

import pytest

from tests.support.memory_engine import MemoryEngine
from tests.support.projects import generated
from votesync_cli.chaos import inject
from votesync_cli.chaos.fault_parser import parse_fault
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed


@pytest.fixture
def lab(project):
    return MemoryEngine(project, project.nodes, leader=3)


def fault(lab: MemoryEngine, project: ComposeProject, *words: str) -> tuple[str, ...]:
    return inject.inject_fault(lab, project, words, None, None).page


def test_a_new_partition_replaces_the_previous_one(lab, project):
    fault(lab, project, "partition", "0,1/2,3,4")
    assert lab.reached(project, 0) == {1}
    shown = fault(lab, project, "partition", "leader")
    assert [lab.reached(project, node) for node in (0, 3)] == [{1, 2, 4}, set()]
    assert shown[1] == "  node 3: no majority"
    assert shown[2].endswith("node 4: majority")
    rows = inject.active_faults(lab, project).rows
    assert {tuple(row["from"]) for row in rows} == {(3,), (0, 1, 2, 4)}


def test_a_partition_leaves_cuts_of_single_links_alone(lab, project):
    fault(lab, project, "cut", "0:1")
    fault(lab, project, "partition", "0,1/2,3,4")
    fault(lab, project, "partition", "4")
    assert lab.reached(project, 0) == {2, 3}


def test_a_repeated_cut_stays_one_fault(lab, project):
    first, second = (inject.inject_fault(lab, project, ["cut", "0:2"], None, None) for _ in range(2))
    assert second.page == ("The cut node 0 -> node 2 is already active, and has no end.",)
    assert list(second.to_json()) == list(first.to_json())
    assert inject.active_faults(lab, project).page[0].rows == (("cut 0 -> 2", "0,2", "never"),)


def test_a_cut_is_injected_again_if_it_would_expire_or_a_node_has_missed_it(lab, project):
    inject.inject_fault(lab, project, ["cut", "0:1"], 600, None)
    assert fault(lab, project, "cut", "0:1")[0] == "Cut node 0 -> node 1."
    lab.pause(project, "cluster_sync_3")
    fault(lab, project, "cut", "0:2")
    lab.unpause(project, "cluster_sync_3")
    assert inject.inject_fault(lab, project, ["cut", "0:2"], 5, None).page[0] == "Cut node 0 -> node 2."
    assert inject.active_faults(lab, project).page[0].rows == (("cut 0 -> 1", "0,1", "never"), ("cut 0 -> 2", "0,2", "never"))


@pytest.mark.parametrize("words", [("cut 0:2", "cut 0:2"), ("cut 0<->2", "cut 2<->0"), ("hold", "hold all"), ("move 1",) * 2])
@pytest.mark.parametrize(("first", "second", "longest"), [(600, 900, 900), (900, 600, 900), (None, 5, None), (600, None, None)])
def test_a_repeated_fault_is_listed_once_and_lasts_until_the_later_end(lab, project, words, first, second, longest):
    inject.inject_fault(lab, project, words[0].split(), first, None)
    done = inject.inject_fault(lab, project, words[1].split(), second, None)
    assert done.seconds == pytest.approx(longest, abs=60)
    assert ("already active" in done.page[0], len(done.replaced)) == ((False, 1) if second == longest else (True, 0))
    listed = inject.active_faults(lab, project)
    assert len(listed.page[0].rows) == 1
    assert listed.rows[0]["left_ms"] == pytest.approx(longest and longest * 1000, abs=60_000)


def test_a_partition_names_each_fault_that_it_ends(lab, project):
    for words in "partition 1", "cut 4", "cut 2:3", "delay 4 5ms":
        fault(lab, project, *words.split())
    done = inject.inject_fault(lab, project, ["partition", "0"], None, None)
    assert done.page[3:] == ("That replaces partition 1 / 0,2,3,4.", "That replaces cut every link of 4.")
    assert next(done.to_json())["replaced"] == ["partition 1 / 0,2,3,4", "cut every link of 4"]
    left = {row[0] for row in inject.active_faults(lab, project).page[0].rows}
    assert left == {"cut 2 -> 3", "delay 5 ms on every link of 4", "partition 0 / 1,2,3,4"}


def test_a_partition_without_a_majority_is_a_warning(lab, project):
    assert "so nothing can be decided" in fault(lab, project, "partition", "0,1/2,3/4")[-1]
    lab.kill(project, "cluster_sync_5")
    shown = fault(lab, project, "partition", "0,1/2,3,4")
    assert "No side has 3 running nodes" in shown[3], "a node that is down does not vote"
    assert shown[-1] == "Skipped node 4: not running."


def test_healing_some_kinds_leaves_the_others(lab, project):
    fault(lab, project, "delay", "1", "80ms")
    fault(lab, project, "cut", "0:1")
    assert inject.heal_nodes(lab, project, ["cut"]).page == ("Healed cut.",)
    assert {row["kind"] for row in inject.active_faults(lab, project).rows} == {"delay"}
    assert inject.heal_nodes(lab, project, []).page == ("Healed all faults.",)
    assert inject.active_faults(lab, project).page == ["No active faults."]
    assert inject.heal_nodes(lab, project, []).changed is False


def test_healing_the_cuts_names_the_partition_that_ends_with_them(lab, project):
    fault(lab, project, "partition", "0")
    fault(lab, project, "cut", "1:2")
    assert inject.heal_nodes(lab, project, ["cut"]).page == ("Healed cut.", "That includes partition 0 / 1,2,3,4.")


def test_healing_one_fault_leaves_an_equal_one(lab, project):
    for _ in range(2):
        fault(lab, project, "delay", "1", "80ms")
    first, second = dict.fromkeys(row["injection"]["id"] for row in inject.active_faults(lab, project).rows)
    done = inject.heal_one_fault(lab, project, first, "delay 80 ms on every link of 1")
    assert done.page == ("Healed delay 80 ms on every link of 1.",)
    assert {row["injection"]["id"] for row in inject.active_faults(lab, project).rows} == {second}


def test_a_fault_without_an_id_is_healed_by_its_title(lab, project):
    for words in ("delay 1 80ms", "delay 2 80ms"):
        inject.send_to_all_nodes(lab, project, parse_fault(words.split(), range(5), None).requests)
    inject.heal_one_fault(lab, project, "unnamed-0", "delay 80 ms on every link of 1")
    assert [row[0] for row in inject.active_faults(lab, project).page[0].rows] == ["delay 80 ms on every link of 2"]


def test_without_fault_injection_no_node_is_contacted(tmp_path, lab):
    with pytest.raises(CommandFailed, match="Fault injection is off"):
        fault(lab, generated(tmp_path, 5, faults=False), "cut", "0:1")


@pytest.mark.parametrize(
    ("words", "title"),
    [
        ("cut node 0:node 2", "cut 0 -> 2"),
        ("cut node0->node2", "cut 0 -> 2"),
        ("partition node 0,node 1", "partition 0,1 / 2,3,4"),
        ("delay node 2 80ms", "delay 80 ms on every link of 2"),
    ],
)
def test_a_fault_takes_the_names_of_the_displays(lab, project, words, title):
    fault(lab, project, *words.split())
    assert inject.active_faults(lab, project).page[0].rows[0][0] == title


@pytest.mark.parametrize("role", ["minority", "majority"])
def test_a_dead_node_does_not_change_the_sides_of_a_partition(lab, project, role):
    lab.kill(project, "cluster_sync_1")
    fault(lab, project, "partition", role)
    assert lab.reached(project, 3) == {0, 1}
