"""Mutants for the client library: nothing is dropped silently (invariant 118), and a reader gets the true log (113)."""

from tests.mutants.mutant import Mutant

BEHAVIORS = "tests/component/node/client/test_log_behaviors.py"
WRITTEN = f"{BEHAVIORS}::test_invariant_118_pending_posts_are_written_and_have_their_results"
COUNTED = f"{BEHAVIORS}::test_invariant_118_a_failed_post_is_reported_unless_the_program_has_its_error"
WITHDRAWN = f"{BEHAVIORS}::test_an_append_that_ends_before_it_was_sent_is_never_written"
ENDINGS = "tests/component/node/client/test_log_endings.py::test_invariant_118_all_messages_are_written"
WAITS = "tests/component/node/client/test_log_handler_waits.py"

MUTANTS = (
    Mutant(
        "closing a blocking log drops its posts",
        "118",
        "../votesync/log.py",
        "                driver.finish_posts()\n",
        "                pass\n",
        (WRITTEN,),
    ),
    Mutant(
        "closing an async log drops its posts",
        "118",
        "../votesync/log.py",
        "            await self._finish_posts()\n",
        "            pass\n",
        (WRITTEN,),
    ),
    Mutant(
        "a post that failed is forgotten",
        "118",
        "../votesync/drain.py",
        "        if _is_acknowledged(call):\n",
        "        if True:\n",
        (COUNTED,),
    ),
    Mutant(
        "the end of the event loop drops the posts",
        "118",
        "client/async_driver.py",
        "            await self._close_with_loop()\n",
        "            self._stop()\n",
        (f"{ENDINGS}[async post-return]",),
    ),
    Mutant(
        "a forked worker ends without the hooks",
        "118",
        "../votesync/blocking.py",
        "        exit_hooks.watch_worker_process()\n",
        "",
        (f"{ENDINGS}[post-fork]",),
    ),
    Mutant(
        "a handler returns before its record is acknowledged",
        "118",
        "../votesync/log_handler.py",
        "        self.run_until(record, monotonic() + timeout)\n",
        "",
        (f"{WAITS}::test_invariant_118_no_ending_loses_a_record_whose_call_has_returned[SIGKILL]",),
    ),
    Mutant(
        "a signal handler does not wait for its record",
        "118",
        "../votesync/log_handler.py",
        "if not self._timeout or not queue.is_interrupted or queue.is_late:",
        "if True:",
        (f"{WAITS}::test_a_signal_handler_that_interrupts_a_step_waits_for_its_record_too",),
    ),
    Mutant(
        "a cancelled append is sent later",
        "118",
        "client/writer.py",
        '            self._end_early(call.call, Closed("the call was cancelled"))\n',
        "",
        (WITHDRAWN,),
    ),
)
