"""Of the threads that Python prints after SIGABRT, only the innermost frames in the student's files are shown."""

from votesync_cli.operations.solution.stacks import find_own_frames

PRINTED = """Traceback (most recent call last):
  File "/app/node.py", line 3, in handled
Fatal Python error: Aborted

Thread 0x00007f [Thread-1] (most recent call first):
  File "/usr/local/lib/python3.15/socket.py", line 298 in accept
  File "/app/net.py", line 12 in serve
  File "/app/node.py", line 40 in listen

Thread 0x00007e (most recent call first):
  File "<frozen runpy>", line 88 in _run_code
  File "/venv/lib/python3.12/site-packages/flask/app.py", line 5 in run

Current thread 0x00007d (most recent call first):
  File "node.py", line 77 in <module>
"""


def test_each_thread_gives_its_innermost_frame_outside_the_libraries():
    assert find_own_frames(PRINTED.splitlines()) == [("/app/net.py", "12"), ("node.py", "77")]


def test_a_traceback_that_the_program_has_printed_is_no_place_of_waiting():
    assert find_own_frames(PRINTED.splitlines()[:2]) == []
