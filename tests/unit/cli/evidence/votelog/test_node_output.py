"""The error that has ended a custom node."""

from votesync_cli.evidence.votelog.node_output import NodeOutput

TASK_GROUP = """\
asyncio.exceptions.CancelledError
  + Exception Group Traceback (most recent call last):
  |   File "node.py", line 201, in main
  | ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)
  +-+---------------- 1 ----------------
    | Traceback (most recent call last):
    |   File "node.py", line 82, in take_turn
    | AssertionError: my bug
    +------------------------------------
"""


def test_the_error_inside_an_exception_group_is_the_cause():
    output = NodeOutput(tuple(TASK_GROUP.splitlines()), exit_code=1)
    assert output.describe_failure(2) == "node 2 exited with code 1 after AssertionError: my bug"
    assert any("line 82" in line for line in output.find_error().lines)


def test_what_python_ignores_while_it_exits_is_not_the_cause():
    ignored = "Exception ignored in: <coroutine object serve>", "KeyError: 1"
    chained = "During handling of the above exception, another exception occurred:", "RuntimeError: Event loop is closed"
    output = NodeOutput((*ignored, *TASK_GROUP.splitlines(), *ignored, *chained), exit_code=1)
    assert output.find_error().message == output.find_error().lines[-1] == "AssertionError: my bug"
