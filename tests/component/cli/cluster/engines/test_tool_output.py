"""What Docker's programs print is split into warnings and the reason of a failure, and none of them outlives its time."""

import sys

from votesync_cli.cluster.engines.docker.tool_output import ToolOutput, query_docker_tool, run_docker_tool


def test_the_reason_is_the_last_line_that_is_neither_a_warning_nor_routine():
    lines = [
        "failed to solve: no such file",
        r'time="2026-01-01T00:00:00Z" level=warning msg="The \"A\" variable is not set."',
        " Container lab-a-1  Started ",
        "",
        "View build details: docker-desktop://dashboard/build/default/default/abc",
    ]
    output = ToolOutput("\n".join(lines), has_failed=True)
    assert output.last_line == "failed to solve: no such file"
    assert output.list_warnings() == ['The "A" variable is not set.']


def test_a_program_that_takes_too_long_is_ended():
    output = run_docker_tool([sys.executable, "-c", "import threading; threading.Event().wait()"], {}, timeout=0.01)
    assert (output.has_failed, output.has_timed_out) == (True, True)


def test_a_warning_in_the_middle_of_an_answer_stays_out_of_it():
    program = r"import os; os.write(1, b'{'); os.write(2, b'WARN[0000] old\n'); os.write(1, b'}')"
    output = query_docker_tool([sys.executable, "-c", program], {}, timeout=60)
    assert output.answer == "{}"
    assert output.list_warnings() == ["old"]
