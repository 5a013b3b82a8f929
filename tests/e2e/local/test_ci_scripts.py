"""The CI scripts of the page on exit codes pass a healthy cluster, fail a broken one, and leave nothing running."""

import contextlib
import shlex

import pytest

from tests.e2e.local.tour import Shell
from tests.support.assignment import copy_assignment, edit_line, substitute
from tests.support.guides import read_blocks
from tests.support.waiting import LIMIT

SCRIPTS = read_blocks("../reference/exit-codes.md")
FOR_A_LOG = SCRIPTS["A CI script for a log"]
FOR_A_SOLUTION = SCRIPTS["A CI script for a solution"]


@pytest.fixture
def shell(tmp_path):
    """A terminal without Docker, in the empty directory `lab`."""
    with contextlib.closing(Shell(tmp_path, "lab")) as terminal:
        terminal.run(f"export {shlex.quote(f'DOCKER_HOST=unix://{tmp_path}/none.sock')}")
        yield terminal


@pytest.fixture
def solution(shell, tmp_path):
    """The `node.py` of a copy of the example solution, whose clients send without a pause."""
    copy_assignment(tmp_path / "lab")
    edit_line(tmp_path / "lab", "choose_pause", "client.py", "return 0")
    return tmp_path / "lab" / "node.py"


def run_script(shell, script, code):
    """Run a script with `sh`, check its exit code and that it has removed its cluster, and return its output in one line."""
    printed = " ".join(shell.run(f'sh -c {shlex.quote(script)} < /dev/null; echo "ended with $?"', 3 * LIMIT).split())
    assert printed.endswith(f"ended with {code}"), printed
    assert "lab: removed" in printed, printed
    return printed


@pytest.mark.parametrize(
    ("fault", "code", "result"),
    [
        (":", 0, "PASS: 100 messages; 11 rules hold."),
        ("echo note >> shared_data/output.txt", 1, "FAIL: "),
        ("votesync kill 0 1", 3, "INCONCLUSIVE: the cluster cannot write now"),
    ],
    ids=["healthy", "edited file", "no majority"],
)
def test_the_script_for_a_log(shell, fault, code, result):
    before, verify, after = FOR_A_LOG.partition("votesync verify")
    assert result in run_script(shell, f"{before}{fault}\n{verify}{after}", code)


def test_the_script_for_a_solution_passes_the_example(shell, solution):
    printed = run_script(shell, FOR_A_SOLUTION, 0)
    assert printed.count("PASS: ") == 2, "the calm run, and the slow test"


def test_the_script_for_a_solution_fails_if_a_node_crashes(shell, solution):
    substitute(solution, r"^    message = waiting\.pop.*\n", lambda line: f"{line[0]}    assert (ME, number) != (2, 3)\n")
    printed = run_script(shell, FOR_A_SOLUTION, 1)
    assert "cluster_sync_3" in printed.partition("FAIL: ")[2]


@pytest.mark.long
def test_the_script_for_a_solution_fails_if_nodes_sleep_instead_of_waiting_for_their_turn(shell, solution):
    substitute(solution, r'await receive\(number, "permission".*', lambda _: "await asyncio.sleep(0.2 * place)")
    assert "FAIL: " in run_script(shell, FOR_A_SOLUTION, 1)
