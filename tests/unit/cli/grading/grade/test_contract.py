"""Each way to miss the contract gets its own hint, and what a node printed is cut down to the part that matters."""

import pytest

from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.text_lines import split_reply
from votesync_cli.evidence.votelog.node_output import NodeOutput, quote_output
from votesync_cli.grading.grade.contract_rules import Exchange, judge_exchange, judge_framing, judge_missing_block, judge_start
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.trial import TrialMessage
from votesync_cli.support.printed_errors import EXCERPT_LINES, excerpt_output

BLOCK = b"Container 0 \nMensagem: client c0 time: 7 - message: 1\n"
UNCAUGHT = "Exception in thread Thread-1 (serve):"


def traceback(error):
    return ("Traceback (most recent call last):", '  File "node.py", line 3, in handle', "    fail()", error)


def append(**came):
    return Exchange(0, "`append`", b'{"op":"append"}\n', {"ok": True, "session": "c0", "seq": 1}, **came)


@pytest.mark.parametrize(
    ("exchange", "hint"),
    [
        (append(reply=b"OK"), "one JSON object on one line"),
        (append(reply=b"{'ok': True}"), "json.dumps"),
        (append(reply=b"{"), "without indentation"),
        (append(reply=b'{"ok":false}'), 'adds "retry":true'),
        (append(reply=b'{"ok":true,"session":"c0"}'), 'The field "seq" is missing.'),
        (append(reply=b'{"ok":"true","session":"c0","seq":1}'), '"ok" has to be true.'),
        (append(reply=b'{"ok":true,"session":"c0","seq":"1"}'), '"seq" has to be a whole number'),
        (append(reply=b'{"ok":true,"session":"c0","seq":2}'), '"seq" has to be the same as in the request.'),
        (append(fragment=b'{"ok":true}'), "newline"),
        (append(is_closed=True), "Keep the connection open"),
        (append(), "use --timeout"),
    ],
)
def test_a_wrong_answer_is_shown_with_the_request_and_the_right_answer(exchange, hint):
    report = judge_exchange(exchange, {0: NodeOutput(("listening",))}).failure_report
    assert hint in report.hint
    assert report.lines == (
        ("sent", '{"op":"append"}'),
        ("answered", (exchange.reply or exchange.fragment or b"nothing").decode()),
        ("expected", '{"ok":true,"session":"c0","seq":1}'),
        ("node 0", "listening"),
    )


@pytest.mark.parametrize(
    ("output", "ports", "hint"),
    [
        (NodeOutput(traceback("OSError: [Errno 98] Address already in use"), 1), [], "PORT and CLUSTER_PORT"),
        (NodeOutput(traceback("socket.gaierror: [Errno -2] Name or service not known"), 1), [], "from PEERS"),
        (NodeOutput(traceback("ConnectionRefusedError: [Errno 111] Connection refused"), 1), [], "try again"),
        (NodeOutput(traceback("FileNotFoundError: [Errno 2] No such file: '/shared/output.txt'"), 1), [], "SHARED_DIR"),
        (NodeOutput(traceback("IndexError: list index out of range"), 1), [], "--nodes"),
        (NodeOutput(("sh: 1: pyton: not found",), 127), [], "Check the command"),
        (NodeOutput((), 0), [], "keep running"),
        (NodeOutput((*traceback("IndexError: list index out of range"), "the script ends"), 0), [], "--nodes"),
        (NodeOutput(), [8080], "PORT and CLUSTER_PORT"),
        (NodeOutput(), [], "BIND"),
    ],
)
def test_a_node_that_accepts_no_client_gets_a_hint(output, ports, hint):
    assert hint in judge_start(0, {0: output}, 3.0, ports).failure_report.hint


@pytest.mark.parametrize(
    ("file", "hint"),
    [
        (b"", "SHARED_DIR"),
        (BLOCK.replace(b"\n", b"\r\n"), "newline="),
        (BLOCK[:-1], "End the line"),
        (BLOCK.replace(b"c0", b"c2") + SEPARATOR, "appending"),
        (b"Container 0 \nMensagem: 1\n", "exactly these three lines"),
    ],
)
def test_an_acknowledged_message_that_is_not_found_gets_a_hint(file, hint):
    assert hint in judge_missing_block(TrialMessage("c0", 1, 7, "1"), 0, file, {}).failure_report.hint


def test_other_lines_in_the_file_get_a_hint():
    assert judge_framing(BLOCK + SEPARATOR) is None
    assert "56 number signs, not 5" in judge_framing(BLOCK + b"#####\n").failure_report.hint
    assert judge_framing(BLOCK + b"debug\n" + SEPARATOR).failure_report.lines[0] == ("line 3", "debug")
    assert "End each round" in judge_framing(BLOCK).failure_report.hint


def test_a_broken_connection_does_not_hide_the_real_error_and_is_no_failure_by_itself():
    routine = traceback("BrokenPipeError: [Errno 32] Broken pipe")
    output = NodeOutput((UNCAUGHT, *routine, UNCAUGHT, *traceback("KeyError: 'x'"), UNCAUGHT, *routine))
    assert output.find_error().lines == traceback("KeyError: 'x'")
    assert output.describe_failure(1) == "node 1 printed KeyError: 'x'"
    assert not NodeOutput((UNCAUGHT, *routine)).describe_failure(1)


def test_more_time_is_not_suggested_for_a_node_that_has_failed():
    exchange = append(cause="Nothing was sent.", may_be_slow=True)
    outputs = NodeOutput(), NodeOutput(traceback("KeyError: 'x'"), 1)
    hints = [judge_exchange(exchange, {0: output}).failure_report.hint for output in outputs]
    assert hints == ["Nothing was sent. If it only needs more time, use --timeout.", "Nothing was sent."]


def test_an_error_that_a_node_has_handled_is_not_given_as_a_cause():
    handled = traceback("TimeoutError: the peer is not up yet")
    report = judge_exchange(append(seconds=20), {0: NodeOutput(handled)}).failure_report
    assert report.what == "node 0 did not answer `append` within 20 s"
    assert report.lines[-1] == ("node 0", handled[-1])
    assert [text for _, text in quote_output({0: NodeOutput((*handled, *"12345"))}, [0])] == list("12345")


def test_a_long_output_is_cut_down_to_its_error_and_its_end():
    chatter = ["\n".join(["waiting"] * 300)] * 30
    output = NodeOutput(
        excerpt_output([*chatter, f"before\n{UNCAUGHT}", *traceback("KeyError: 'x'"), *chatter, "x" * 10_000, "last"])
    )
    assert len(output.lines) <= 2 * EXCERPT_LINES
    assert max(map(len, output.lines)) < 1000
    assert (output.find_error().lines, output.lines[-1]) == (traceback("KeyError: 'x'"), "last")


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ('Exception in thread "main" java.lang.NullPointerException: x', "java.lang.NullPointerException: x"),
        ("TypeError: Cannot read properties of undefined", "TypeError: Cannot read properties of undefined"),
        ("panic: runtime error: index out of range", "panic: runtime error: index out of range"),
    ],
)
def test_errors_of_other_languages_are_found_with_the_stack_below_them(line, error):
    found = NodeOutput(("started", line, "\tat main")).find_error()
    assert (found.message, found.lines) == (error, (line, "\tat main"))


def test_quoted_output_is_short_and_harmless_to_a_terminal():
    lines = (*map(str, range(9)), "\x1b[2Jclear", "x" * 5000, "ENTER 1700000000.5")
    quoted = quote_output({0: NodeOutput(lines), 1: NodeOutput(lines)}, [0, 1])
    assert [text for _, text in quoted] == ["6", "7", "8", "\\x1b[2Jclear", "x" * 200 + "…"]


@pytest.mark.parametrize(
    ("received", "parts"),
    [
        (b"", None),
        (b"commi", None),
        (b"\nsleep\n", (b"sleep", b"\n")),
        (b"committedsl", (b"committed", b"sl")),
        (b"ok", (b"ok", b"")),
    ],
)
def test_replies_of_the_text_protocol_need_no_terminator(received, parts):
    assert split_reply(received) == parts


def test_a_slow_start_and_slow_answers_get_more_time():
    assert GradeSetup(startup=12).timeout_after_start > GradeSetup().timeout + 12
    assert GradeSetup().failover_after < 3 * 0.7 < GradeSetup(answer_time=0.7).failover_after < GradeSetup().timeout
