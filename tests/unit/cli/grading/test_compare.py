"""`votesync compare`: who takes part, and the page. Its table is among the snapshots."""

import shlex

from tests.support.cli import ROOT
from tests.support.result_builders import sample_comparison
from votesync_cli.grading.compare.contenders import BUILTIN_NODE, list_contenders
from votesync_cli.grading.compare.page import render_html
from votesync_cli.grading.compare.results import Comparison, Contender, ContenderResult, Cost


def test_a_python_file_stands_for_its_command_and_tells_its_theory():
    program = (ROOT / "examples" / "nodes" / "ricart_agrawala.py").as_posix()
    quoted = shlex.quote(program)
    own, plain, run, other = list_contenders([program, f"python3 -u {quoted} --fast", "./a.out"])
    assert own == BUILTIN_NODE
    assert plain == Contender("ricart_agrawala", f"python {quoted}", "2 (N - 1)")
    assert run == Contender("ricart_agrawala'", f"python3 -u {quoted} --fast", "2 (N - 1)")
    assert other == Contender("a", "./a.out", "")


def test_every_example_says_what_an_entry_costs():
    programs = sorted((ROOT / "examples" / "nodes").glob("*.py"))
    entrants = list_contenders([str(program) for program in programs])
    assert len(entrants) == 1 + len(programs)  # and votesync itself
    assert all(0 < len(one.theory) < 12 for one in entrants)


def page(result):
    template, style = (ROOT.joinpath("templates", name).read_text("utf-8") for name in ("compare.html.j2", "report.css"))
    return render_html(result, template, style)


def test_the_page_has_the_table_and_two_plots():
    shown = page(sample_comparison())
    assert shown.count("<figure") == 2
    assert "votesync: 4.3</title>" in shown
    assert '<td class="short">BREAKS</td>' in shown
    assert "naive: message 3 of client c1 was answered, but the file does not have it." in shown


def test_a_node_that_serves_nobody_has_empty_cells():
    stuck = Comparison(5, 100, (ContenderResult(Contender("<stuck>", "./stuck"), Cost(0), ()),))
    assert {cell for _, cell in stuck.table.rows} == {"", "0 of 0"}
    assert "<figure" not in page(stuck)
    assert "<h1>&lt;stuck&gt;</h1>" in page(stuck)
