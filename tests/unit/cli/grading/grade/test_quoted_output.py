"""What a counterexample quotes of the nodes' output."""

from dataclasses import replace

import pytest

from tests.support.grade_builders import SECOND, make_trial, sent_message
from votesync_cli.evidence.votelog.activity import PrintedLine
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.grading.grade.contract_rules import Exchange, judge_exchange
from votesync_cli.grading.grade.failure_report import describe_violation
from votesync_cli.support.printed_errors import ERROR_LINES

THREAD_ERROR = ("Exception in thread Thread-1:", "Traceback (most recent call last):", '  File "node.py"', "KeyError: 'x'")


def describe_loss(tmp_path, timed_lines):
    """Describe a message that was sent at 10 s and falsely acknowledged at 13 s."""
    message = sent_message("c0", 1, 10.0, 13.0)
    printed = tuple(PrintedLine(int(seconds * SECOND), 0, text) for seconds, text in timed_lines)
    outputs = {0: NodeOutput(tuple(line.text for line in printed))}
    trial = replace(make_trial(tmp_path, b"", message), printed=printed, outputs=outputs)
    report = describe_violation(trial, "it is lost", [message], expected="")
    return report.what, [text for label, text in report.lines if label == "node 0"]


def test_lines_from_around_the_violation_are_quoted_with_their_times(tmp_path):
    requests = [(12.9, '127.0.0.1 - - [date] "POST /vote HTTP/1.1" 200 -')] * 9
    lines = sorted([*((second + 0.5, f"step {second}") for second in range(30)), *requests])
    _, quoted = describe_loss(tmp_path, lines)
    assert quoted == ["-0.50 s  step 9", "0.50 s  step 10", "1.50 s  step 11", "2.50 s  step 12", "3.50 s  step 13"]


@pytest.mark.parametrize(("seconds", "is_blamed"), [(1, False), (12, True), (20, False)])
def test_an_error_is_blamed_only_if_it_led_up_to_the_violation(tmp_path, seconds, is_blamed):
    what, quoted = describe_loss(tmp_path, [(seconds, line) for line in THREAD_ERROR])
    assert ("KeyError" in what, "KeyError: 'x'" in quoted) == (is_blamed, is_blamed)


@pytest.mark.parametrize(("fragment", "cause"), [(b"{}", "newline"), (b"", "flush")])
def test_a_traceback_does_not_replace_a_cause_that_can_be_seen(fragment, cause):
    exchange = Exchange(0, "`hello`", b"{}\n", {"ok": True}, fragment=fragment, is_unflushed=not fragment)
    report = judge_exchange(exchange, {0: NodeOutput(THREAD_ERROR)}).failure_report
    assert cause in report.hint
    assert "KeyError" not in report.what


def test_a_shortened_traceback_keeps_the_frames_of_the_student():
    library = ['  File "/usr/lib/python3.11/http/client.py", line 1, in send', "    self.connect()"]
    own = ['  File "node.py", line 7, in ask', "    peer.vote()"]
    lines = ("Traceback (most recent call last):", *library * 3, *own, *library * 9, "TimeoutError: timed out")
    shown = NodeOutput(lines, 1).find_error().lines
    assert shown[1:5] == ("  …", *own, "  …")
    assert shown[-3:] == lines[-3:]
    assert len(shown) <= ERROR_LINES + 2


def test_a_shortened_stack_trace_of_java_does_too():
    library = ["\tat java.base/java.net.Socket.connect(Socket.java:1)"] * 12
    lines = ('Exception in thread "main" java.net.ConnectException: refused', *library, "\tat Node.ask(Node.java:7)")
    assert "\tat Node.ask(Node.java:7)" in NodeOutput(lines, 1).find_error().lines
