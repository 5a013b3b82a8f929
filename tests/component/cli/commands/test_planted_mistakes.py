"""What `verify` says about the mistakes that a file alone shows, in a project without conventions and for `verify FILE`."""

import os
import re
import shlex
from dataclasses import replace

import pytest

from tests.support.printing_nodes import open_nodes

NODE = "  sync{0}: {{image: a, volumes: [./shared_data:/dados], environment: {{MEU_ID: {0}}}}}\n"
COMPOSE = "services:\n" + NODE.format(1) + NODE.format(2) + "  cli: {image: a, x-votesync: {role: client}}\n"
END = "#" * 56 + "\n"
CAUSES = "Either there is no mutual exclusion, or a node releases the lock before it has flushed or closed the file."
OUR_WORDS = r"[Ss]ession(?!-order)|send --|(?<!--)journal|completes? the file|[Nn]ode \d"


def header(node):
    return f"Container {node} \n"


def body(client, text, time=None):
    return f"Mensagem: client {client} time: {time or 100000 + text} - message: {text}\n"


def rounds(*numbers, client=1, time=None):
    return "".join(header(client) + body(client, number, time) + END for number in numbers)


MIXED = header(1) + header(2) + body(1, 1) + body(2, 1) + END
MISTAKES = {
    "no lock": (
        rounds(0) + MIXED + rounds(2),
        1,
        "Containers 1 and 2 wrote at the same time, so line 4 is out of place (the first of 2).",
    ),
    "its lines": (MIXED, 1, f"1 | Container 1 2 | Container 2 3 | {body(1, 1).strip()} 4 | {body(2, 1).strip()} {CAUSES}"),
    "each with a separator": (header(2) + header(1) + body(1, 0) + END + body(2, 0) + END, 1, "Containers 1 and 2 wrote at"),
    "three at once": (header(3) + MIXED.replace(END, body(3, 1) + END), 1, "Containers 1, 2 and 3 wrote at the same time"),
    "two threads": (MIXED.replace("Container 2", "Container 1"), 1, "Container 1 wrote two messages at the same time"),
    "after another mistake": ("\n" + MIXED, 1, "Containers 1 and 2 wrote at the same time"),
    "without spaces": (MIXED.replace(" \n", "\n"), 1, "Containers 1 and 2 wrote at the same time"),
    "a lone header": (header(2) + rounds(0, 1), 1, "Line 1: a `Container` line without its `Mensagem` line."),
    "twice": (rounds(0, 1, 1, 2), 3, "A message of client 1 is in the file twice, at lines 4 and 7."),
    "both lines": (rounds(0, 1, 2, 1), 3, f"5 | {body(1, 1).strip()} 10 | Container 1 11 | {body(1, 1).strip()}"),
    "all twice": (rounds(0, 0, 1, 1, 2, 2), 3, "twice, at lines 1 and 4 (the first of 3 repetitions)."),
    "a text twice": (rounds("hi", "hi", time=1_700_000_000_000_001), 3, "is in the file twice, at lines 1 and 4."),
    "three gaps": (rounds(0, 1, 3, 4, 6, 10), 3, "The file lacks 5 messages of client 1 (2, 5, 7 to 9)."),
    "two clients": (rounds(0, 2) + rounds(0, 1, 3, client=2), 3, "lacks 2 messages of client 1 (1), client 2 (2)."),
    "most of one client's": (
        rounds(0, 1, 3, 4, 5, 6) + rounds(0, 1, 6, client=2),
        3,
        "The file lacks 5 messages of client 1 (2), client 2 (2 to 5).",
    ),
    "every second of one client's": (
        rounds(0, 1, 3, 4) + rounds(0, 2, 4, client=2),
        3,
        "The file lacks 3 messages of client 1 (2), client 2 (1, 3).",
    ),
    "too many to count": (rounds(0, 1, 3) + rounds(0, 1, 40, client=2), 3, "Client 1 goes from 1 to 3 at line 7"),
    "one counter": (rounds(0, 2, 5) + rounds(1, 4, 6, client=2), 3, "The file lacks 1 message of client 1 or 2 (3)."),
    "a range for each": (rounds(100, 101, 103) + rounds(200, 201, client=2), 3, "The file lacks 1 message of client 1 (102)."),
    "a gap after a repetition": (rounds(0, 1, 1, 2, 4, 7), 3, "The file lacks 3 messages of client 1 (3, 5 to 6)."),
    "out of order": (rounds(0, 2, 1, 3), 3, "Client 1 goes from 0 to 2 at line 4. If the client counts its messages, those"),
    "no separator": (rounds(1, 0, 2).replace(END, ""), 1, "The file has 3 messages, but no separator: a line of 56 # has"),
    "no last separator": (rounds(0, 1).removesuffix(END), 1, "with 56 # and a newline"),
}
CORRECT = {
    "counting": rounds(0, 1, 2) + rounds(1, 2, client=2),
    "one counter, in turns": "".join(rounds(number, client=number % 3) for number in range(9)),
    "one counter, and a client with one message": rounds(0, 1) + rounds(2, client=2) + rounds(3, 4),
    "started twice, with a logical clock": rounds(0, 1, 2, 0, 1, 2),
    "started twice, from any number": rounds(50, 51, 52, 10, 11, 12),
    "the same text within a second": rounds("hi", "hi", "hi", time=1_700_000_000),
    "the same number within a second": rounds(7, 7, 7, time=1_700_000_000),
    "random numbers": rounds(31, 39, 7, 39, 8, time=1_700_000_000),
}


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A project whose client has finished."""
    (tmp_path / "compose.yml").write_text(COMPOSE, "utf-8")
    (tmp_path / "shared_data").mkdir()
    lab = open_nodes(tmp_path, monkeypatch)
    lab.create(lab.project, lab.project.clients[0])
    lab.services["cli"] = replace(lab.services["cli"], state="exited", exit_code=0)
    return lab


@pytest.fixture(params=["shared_data/output.txt", "copy.txt"])
def verify(request, lab):
    def verify(text, *options, code=0):
        (lab.project.directory / request.param).write_bytes(text.encode())
        return lab.run("verify", request.param, *options, code=code)

    return verify


@pytest.mark.parametrize("name", MISTAKES)
def test_the_mistake_is_named_in_the_words_of_the_student(verify, name):
    text, code, sentence = MISTAKES[name]
    said = verify(text, code=code)
    assert sentence in said
    assert not re.search(OUR_WORDS, said)


def test_a_number_that_is_repeated_with_a_new_time_is_named(verify):
    assert "Client 1 repeats the number 1 at line 7." in verify(rounds(0, 1) + rounds(1, time=7), "--messages", "3")


@pytest.mark.parametrize("name", CORRECT)
def test_a_correct_file_gets_no_warning_and_passes_with_its_number_of_messages(verify, name):
    text = CORRECT[name]
    assert not re.search("twice,|lacks|missing|have the same time\\.", verify(text, "--messages", str(text.count(END))))


@pytest.mark.parametrize(
    "text",
    [rounds(0, 10, 20, 30), rounds(1, 4, 9, 11, 20), rounds(0, 2, 4, 6, 8, 10, 12) + rounds(1, 3, 5, client=2)],
    ids=["in tens", "a logical clock", "a stride for each client"],
)
def test_no_messages_are_counted_as_lost_of_a_client_that_does_not_count_by_one(verify, text):
    assert "lacks" not in verify(text, "--messages", str(text.count(END)))


def test_a_message_in_mixed_lines_is_not_called_missing(verify):
    assert "lacks" not in verify(rounds(0) + rounds(0, client=2) + MIXED + rounds(2) + rounds(2, client=2), code=1)


def test_json_keeps_the_unit_of_the_coverage(verify):
    text = rounds(0, 2) + rounds(0, 1, client=2)
    assert '"coverage": {"checked": 1, "total": 2, "unit": "session"' in verify(text, "--json", code=3)


def test_a_file_without_a_separator_is_not_called_unsorted_and_nobody_is_told_to_wait(lab):
    lab.project.output.write_bytes(rounds(1, 0, 2).replace(END, "").encode())
    said = lab.run("verify", code=1)
    assert "The clients have finished, so your program never ends that round with 56 #" in said
    assert "not finished" not in said
    assert "but no separator" in said
    assert "has a smaller time" not in said
    lab.services["cli"] = replace(lab.services["cli"], state="running", exit_code=None)
    assert "The nodes are still running, and have not finished that round." in lab.run("verify", code=1)


def test_the_invisible_space_is_not_required_also_after_down(lab):
    lab.project.output.write_bytes(rounds(0, 1).replace(" \n", "\n").encode())
    running = lab.run("verify", "--messages", "2")
    lab.remove_all()
    for said in running, lab.run("verify", "--run", "latest", "--messages", "2"):
        assert "The space" not in said


@pytest.mark.parametrize("options", [(), ("--node", "./node")])
def test_the_built_in_node_and_graded_ones_need_it(lab, options):
    (lab.project.directory / "compose.yml").unlink()
    lab.run("generate", "--nodes", "2", *options)
    lab.services.clear()
    lab.project.output.write_bytes(rounds(0, 1).replace(" \n", "\n").encode())
    assert "lacks its trailing space" in lab.run("verify", code=1)


def test_a_file_with_another_name_is_named_with_a_command_that_works(lab):
    lab.project.output.with_name("node.log").write_bytes(b"Container 1 has started\n")
    assert "There are messages" not in lab.run("verify", code=3)
    lab.project.output.with_name("o resultado.txt").write_bytes(rounds(0, 1).encode())
    sentence, _, command = lab.run("verify", code=3).partition(" To check them: votesync ")
    assert "node.log" not in sentence
    assert sentence.endswith("There are messages in shared_data/o resultado.txt.")
    assert "PASS: 2 messages;" in lab.run(*shlex.split(command))


@pytest.mark.parametrize("name", ["saida.txt", "out/output.txt"])
def test_another_file_is_named_for_as_long_as_the_right_one_is_empty(lab, name):
    output = lab.project.output
    output.touch()
    output.with_name("output-kept-1.txt").write_bytes(rounds(0).encode())
    assert "There are messages" not in lab.run("verify", code=3)
    other = output.parent / name
    other.parent.mkdir(exist_ok=True)
    other.write_bytes(rounds(0, 1).encode())
    sentence = f"There are messages in shared_data/{name}."
    assert sentence in lab.run("verify", code=3)
    lab.services.update({service: replace(state, started_at=100.0) for service, state in lab.services.items()})
    assert sentence in lab.run("tail", "--no-follow")
    os.utime(other, (50, 50))
    assert sentence not in lab.run("tail", "--no-follow"), "these nodes have not written it"
    output.write_bytes(rounds(0).encode())
    assert sentence not in lab.run("verify", code=3)


def test_a_separator_in_the_line_of_a_message_needs_a_newline(lab):
    lab.project.output.write_bytes(rounds(0, 1, 2).replace("\n" + END, END).encode())
    said = lab.run("verify", code=1)
    assert "The 56 # need a line of their own" in said
    assert "never ends" not in said
