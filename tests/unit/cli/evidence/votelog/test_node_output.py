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
