"""What happens to a student between the first and the last run of a node of their own."""

import re
import shlex
import sys

import pytest

from tests.e2e.workspace import Workspace
from tests.support.cli import ROOT
from tests.support.waiting import until

NODE = ("--node", f"'{sys.executable}' node.py")
SOURCE = (ROOT / "examples" / "nodes" / "central_lock.py").read_text("utf-8")
ENTER = re.compile(r'^( +)print\(f"ENTER .*\n', re.MULTILINE)


class Student(Workspace):
    def write_node(self, in_section="pass"):
        """Save the node, with a further statement in its critical section."""
        source, count = ENTER.subn(lambda line: f"{line[0]}{line[1]}{in_section}\n", SOURCE)
        assert count == 1
        (self.directory / "node.py").write_text(source, "utf-8")

    def up(self, *words, code=0):
        return self.cli("up", "--engine", "local", "--nodes", "2", *NODE, *words, code=code)

    def paste(self, output, start):
        """Run the first command in an output that begins with these words."""
        return self.cli(*shlex.split(re.search(f"`votesync ({start}[^`]*)`", output)[1]))

    def read_records(self):
        return (self.directory / ".votesync" / "data" / "links" / "votes.log").read_text("utf-8")

    def count_messages(self):
        return self.output.read_text("utf-8").count("Mensagem")


@pytest.fixture
def student(tmp_path):
    student = Student(tmp_path)
    student.write_node()
    yield student
    student.cli("down", code=None)


@pytest.mark.parametrize("down", [("down",), ("down", "-v")])
def test_nodes_that_keep_nothing_continue_their_file(student, down):
    student.up("--clients", "1", "--messages", "2")
    student.cli("wait")
    assert not re.search("journal|recover", student.cli(*down).stdout)
    student.cli("up", "--engine", "local")
    student.cli("wait")
    assert student.count_messages() == 4


def test_nodes_whose_data_is_gone_do_not_start_on_their_file_and_the_advice_keeps_them(student):
    student.write_node('open(os.environ["DATA_DIR"] + "/state", "w").close()')
    student.up("--clients", "0")
    student.cli("send", "one")
    assert "The nodes' data is gone" in student.cli("down", "-v").stdout
    student.cli("generate", "--nodes", "2", *NODE)  # it creates empty data directories
    assert "kept in DATA_DIR" in student.cli("up", "--engine", "local", code=1).stderr
    (student.directory / "compose.yml").unlink()
    refusal = student.up(code=1).stderr
    assert "node.py" in re.search("add --fresh to `(.*)`", refusal)[1]


def test_the_hint_for_a_wrong_port_writes_the_same_file_again(student):
    student.cli("generate", "--nodes", "2", "--messages", "7", *NODE)
    compose_file = student.directory / "compose.yml"
    text = compose_file.read_text("utf-8")
    compose_file.write_text(text.replace('CLUSTER_PORT: "6001"', 'CLUSTER_PORT: "6010"'), "utf-8")
    student.paste(student.cli("up", "--engine", "local", code=2).stderr, "generate")
    assert compose_file.read_text("utf-8") == text


def test_the_clients_say_how_to_start_over_after_the_file_was_deleted(student):
    student.up("--clients", "1", "--messages", "2")
    student.cli("wait")
    student.cli("down")
    student.output.unlink()
    student.cli("up", "--engine", "local", "--no-wait")
    failure = student.cli("wait", "--engine", "local", code=1).stdout
    assert "output.txt or the nodes' data was deleted" in failure
    student.paste(failure, "down")
    student.paste(failure, "up --fresh")
    student.cli("wait")
    assert student.count_messages() == 2


def test_tail_and_who_follow_the_critical_sections_and_the_records_outlast_a_restart(student):
    student.up("--clients", "0", "--logs", "text")
    assert "do not tell which of them may write" in student.cli("who").stdout
    for node in "101":
        student.cli("send", "--node", node, "hello")
        count = student.count_messages()
        until(lambda count=count: student.read_records().count('"printed":"LEAVE') == count, "the section is recorded")
    assert "Node 1 was the last" in student.cli("who").stdout
    student.cli("restart", "links")

    def list_entering(*words):
        return re.findall(r"(\d) \| ENTER", student.cli("tail", "--no-follow", *words).stdout)

    assert list_entering() == list_entering("--since", "1h") == ["2", "1", "2"]
    assert list_entering("--node", "0") == ["1"]
    assert len(student.cli("tail", "--no-follow", "-n", "2").stdout.splitlines()) == 2
    student.cli("down")
    assert list_entering("--run", "latest") == ["2", "1", "2"]
    student.cli("up", "--engine", "local")
    assert "ENTER" not in student.read_records()


def test_an_error_from_before_a_restart_is_not_named(student):
    student.write_node('print("Exception in thread 1\\nKeyError: old", flush=True)')
    student.up("--clients", "0")
    student.cli("send", "--node", "0", "first")
    student.write_node('print("Exception in thread 1\\nKeyError: new", flush=True)')
    student.cli("restart", "all")
    student.cli("send", "--node", "0", "second")
    student.cli("kill", "1")
    running = student.cli("verify", code=3).stdout
    student.cli("down")
    for printed in running, student.cli("verify", code=3).stdout:
        assert set(re.findall(r"KeyError: (\w+)", printed)) == {"new"}


def test_wait_names_a_node_that_has_crashed(student):
    student.write_node('print("KeyError: 7", flush=True); os._exit(3)')
    student.up("--clients", "1", "--no-wait")
    until(lambda: any(row["state"] == "exited" for row in student.rows("ps")), "a node has crashed")
    sentence = r"Nodes? \d.* printed KeyError: 7"
    assert re.search(
        f"(?s)Timed out.*ended with exit code 3.*{sentence}", student.cli("wait", "--timeout", "0.1", code=None).stderr
    )
    with student.begin("wait") as waiting:
        try:
            assert any(re.search(sentence, line) for line in waiting.stderr)
        finally:
            waiting.kill()


def test_a_client_says_that_it_leaves_a_slow_node_after_the_time_of_its_variable(student):
    student.write_node('__import__("time").sleep(0.5)')
    student.cli("generate", "--nodes", "2", "--clients", "1", "--messages", "1", *NODE)
    compose_file = student.directory / "compose.yml"
    text = compose_file.read_text("utf-8")
    compose_file.write_text(text.replace("  MESSAGES:", '  ANSWER_TIMEOUT: "0.3"\n  MESSAGES:'), "utf-8")
    student.cli("up", "--engine", "local")
    assert "no answer to 1 message, which they sent again" in student.cli("wait", "--timeout", "60").stderr
    (log,) = student.directory.glob(".votesync/local/*/client_1.log")
    assert re.search(r"no answer from node \d within 0.3 s", log.read_text("utf-8"))
