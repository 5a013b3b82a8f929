"""`votesync compare` on real clusters."""

import json

import pytest

from tests.support.cli import ROOT, votesync
from votesync_cli.grading.compare.contenders import list_contenders
from votesync_cli.grading.compare.measure import measure_cost

EXAMPLES = ROOT / "examples" / "nodes"


def test_the_cost_of_an_entry_is_what_theory_says():
    _, node = list_contenders([str(EXAMPLES / "ricart_agrawala.py")])
    cost = measure_cost(node, 3, 20)
    assert cost.entries == 60
    assert cost.messages_per_entry == 2 * (3 - 1)
    assert cost.wait is not None
    assert 0 < cost.wait.p50 <= cost.wait.maximum


@pytest.mark.long
def test_a_comparison_is_one_table(tmp_path):
    naive = str(EXAMPLES / "naive.py")
    done = votesync(tmp_path, "compare", naive, "--messages", "20", "--scenario", "dead-node", "--html", "page.html", "--json")
    own, other = map(json.loads, done.stdout.splitlines())
    assert [own["node"], other["node"]] == ["votesync", "naive"]
    assert [own["scenarios"], other["scenarios"]] == [{"dead-node": "survives"}, {"dead-node": "breaks"}]
    assert other["promises"]["no-loss"] == "broken"
    assert "naive: message" in (tmp_path / "page.html").read_text("utf-8")
