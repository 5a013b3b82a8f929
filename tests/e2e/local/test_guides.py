"""The examples with which the guides begin work, and print what the pages show."""

import contextlib
import re
import shlex
import shutil
import sys

import pytest

from tests.e2e.local.tour import Shell
from tests.support.assignment import copy_assignment, edit_line
from tests.support.cli import ROOT
from tests.support.guides import is_shown, read_examples
from tests.support.waiting import LIMIT

FAILED = "this command has failed"


@pytest.fixture
def shell(tmp_path):
    """The terminal of a reader who has no Docker, in the empty directory `lab`."""
    with contextlib.closing(Shell(tmp_path, "lab")) as terminal:
        variables = [f"DOCKER_HOST=unix://{tmp_path}/none.sock", f"PYTHONPATH={ROOT}", "PYTEST_ADDOPTS="]
        terminal.run(f"export {shlex.join(variables)}; trap 'echo {FAILED}' ERR")
        terminal.run(f'python() {{ {shlex.quote(sys.executable)} "$@"; }}')
        yield terminal


def run(shell, example, *, fails=False, interrupt_after=None):
    """Run an example, and compare its output with the page."""
    commands = f"python -W error -c {shlex.quote(example.code)}" if example.language == "python" else example.code
    printed = shell.run(commands, interrupt_after=interrupt_after)
    assert (FAILED in printed) == fails, f"{example.code}\nprinted:\n{printed}"
    printed = printed.replace(FAILED, "")
    assert example.shown is None or is_shown(printed, example.shown), f"{example.code}\nprinted:\n{printed}"


def read_opening(guide):
    """Return the examples of a guide up to the first one that has an output."""
    examples = list(read_examples(guide))
    last = next(index for index, example in enumerate(examples) if example.shown is not None)
    return examples[: last + 1]


def run_section(shell, guide, heading):
    examples = [example for example in read_examples(guide) if example.heading == heading]
    assert any(example.shown for example in examples)
    for example in examples:
        run(shell, example)


def run_opening(shell, guide):
    for example in read_opening(guide):
        run(shell, example)


def test_the_guide_of_the_library_writes_only_its_own_messages(shell):
    for example in read_examples("client.md"):
        if example.language in ("sh", "python"):
            run(shell, example)
        if example.heading == "A program that restarts":
            run(shell, example)
    messages = shell.run("votesync file --messages").splitlines()
    assert messages[0] == "paid 12.50"
    assert messages.count("paid 7.00") == messages.count("WARNING shop: The till is empty") == 1


def test_the_guide_of_the_library_shows_the_example_client_as_it_is():
    (shown,) = (example.code for example in read_examples("client.md") if example.language == "js")
    _header, _, program = (ROOT / "examples/clients/client.mjs").read_text("utf-8").partition("\n\n")
    assert shown == program


def test_a_reader_that_runs_twice_stores_each_message_once(shell):
    shell.run("votesync up --nodes 3 --clients 0")
    run_opening(shell, "reading.md")
    (resume,) = (example for example in read_examples("reading.md") if example.heading == "Resume after a restart")
    for _ in range(2):
        run(shell, resume)


def test_a_deleted_file_is_written_again(shell):
    shell.run("votesync up --nodes 3 --clients 0")
    run_section(shell, "backup.md", "If the file was deleted")


def test_compacted_journals_come_with_a_copy_for_each_node(shell):
    run_section(shell, "operating.md", "Compact the journals")


@pytest.mark.long
def test_the_guide_on_chaos_starts_its_own_cluster(shell):
    run_opening(shell, "chaos.md")


def test_the_guides_that_look_at_a_run(shell):
    # With these timeouts, the leader stays the same on a busy machine.
    shell.run("votesync up --nodes 3 --messages 3 --rate 2 --election-min 1500 --election-max 2500")
    shell.run("votesync wait; votesync verify")
    for guide in "timeline.md", "report.md":
        run_opening(shell, guide)
    *with_one_run, prune = (example for example in read_examples("runs.md") if example.shown is not None)
    for example in with_one_run:
        run(shell, example)
    shell.run("votesync up")
    run(shell, prune)


def test_the_page_on_the_compose_file_shows_an_override_and_an_edit(shell, tmp_path):
    override, dry_run, refused, *_ = read_examples("../reference/compose.md")
    shell.run("votesync up --nodes 3 --clients 0")
    (tmp_path / "lab" / "compose.override.yml").write_text(override.code, "utf-8")
    run(shell, dry_run)
    generated = tmp_path / "lab" / "compose.yml"
    generated.write_text(generated.read_text("utf-8").replace("mem_limit: 512m", "mem_limit: 1g"), "utf-8")
    run(shell, refused, fails=True)


def test_the_node_contract_shows_a_run_and_a_partition(shell, tmp_path):
    shutil.copy(ROOT / "examples/nodes/ricart_agrawala.py", tmp_path / "lab" / "my_node.py")
    for example in read_examples("../reference/node-contract.md"):
        if example.language == "sh":
            run(shell, example)


def test_the_guide_on_security_with_tls_in_place_of_an_open_port(shell):
    start, use = read_opening("security.md")
    run(shell, start._replace(code=start.code.replace("--listen 0.0.0.0 --publish 5100", "--tls --nodes 3")))
    run(shell, use)


def test_the_guide_on_pytest_passes_with_warnings_as_errors(shell, tmp_path):
    program, test, command, *_ = read_examples("pytest.md")
    run(shell, program)
    (tmp_path / "lab" / "test_shop.py").write_text(test.code, "utf-8")
    run(shell, command)


@pytest.mark.long
def test_the_guide_for_students_shows_a_broken_rule_its_fix_and_a_deadlock(shell, tmp_path):
    page = (ROOT / "docs/guides/assignment.md").read_text("utf-8")
    wrong_order, sleep, deadlock = re.findall(r"replace `(.*?)` with `(.*?)`", page)
    headings = "When `verify` fails", "Edit and run again", "Test with slow nodes", "When the file stops growing"
    start, verify, start_over, delays, stall = (each for each in read_examples("assignment.md") if each.heading in headings)
    copy_assignment(tmp_path / "lab")
    edit_line(tmp_path / "lab", "WINDOW", "node.py", "WINDOW = 2")  # so that no client misses a round on a busy machine
    node = tmp_path / "lab" / "node.py"
    correct = node.read_text("utf-8")

    node.write_text(correct.replace(*wrong_order), "utf-8")
    run(shell, start)
    run(shell, verify, fails=True)
    node.write_text(correct, "utf-8")
    run(shell, start_over)
    node.write_text(correct.replace(*sleep), "utf-8")
    run(shell, start_over)
    assert is_shown(shell.run(delays.code, 5 * LIMIT), delays.shown)
    node.write_text(correct.replace(*deadlock), "utf-8")
    run(shell, stall, fails=True, interrupt_after=r"(?s)LAST LINE.*client_5")
