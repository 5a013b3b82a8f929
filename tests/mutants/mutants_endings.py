"""Mutants for the client library: nothing is dropped silently (invariant 118), and a reader gets the true log (113)."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

BEHAVIORS = "tests/component/node/client/test_log_behaviors.py"
WRITTEN = f"{BEHAVIORS}::test_invariant_118_pending_posts_are_written_and_have_their_results"
COUNTED = f"{BEHAVIORS}::test_invariant_118_a_failed_post_is_reported_unless_the_program_has_its_error"
WITHDRAWN = f"{BEHAVIORS}::test_an_append_that_ends_before_it_was_sent_is_never_written"
ENDINGS = "tests/component/node/client/test_log_endings.py::test_invariant_118_all_messages_are_written"
SIGNALS = "tests/component/node/client/test_log_signals.py"
READ_MACHINE = "tests/unit/node/client/test_read_machine.py"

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
        "a forked child ends without the hooks",
        "118",
        "../votesync/exit_hooks.py",
        "        if os.getpid() != self._main_pid and not isinstance(os._exit, _ExitAfterHooks):\n",
        "        if False:\n",
        (f"{ENDINGS}[record-thread in fork]",),
    ),
    Mutant(
        "a forked child is covered only from its first message",
        "118",
        "../votesync/exit_hooks.py",
        "        if self._logs:\n",
        "        if False:\n",
        (f"{ENDINGS}[post-exit of a call in fork]",),
    ),
    Mutant(
        "SIGTERM does not wait for log records",
        "118",
        "../votesync/blocking.py",
        "            exit_hooks.defer_signals()\n",
        "",
        (f"{SIGNALS}::test_invariant_118_without_a_cluster_sigterm_ends_a_program_after_one_line[records]",),
    ),
    Mutant(
        "a handler that sends its signal again drops the records",
        "118",
        "../votesync/stop_signals.py",
        "            self._wrap_functions()\n",
        "",
        (f"{SIGNALS}::test_invariant_118_a_program_that_signals_itself_writes_its_messages_and_does_not_run_on",),
    ),
    Mutant(
        "the end of the event loop cancels a post that is written",
        "118",
        "../votesync/posts.py",
        "        asyncio._unregister_task(self)",
        "        pass",
        ("tests/component/node/client/test_log_outcomes.py::test_a_post_that_is_written_while_its_loop_ends_has_its_entry",),
    ),
    Mutant(
        "a cancelled append is sent later",
        "118",
        "client/writer.py",
        '            self._end_early(call.call, Closed("the call was cancelled"))\n',
        "",
        (WITHDRAWN,),
    ),
    Mutant(
        "a reader falls back to a file that nodes have found damaged",
        "113",
        "../votesync/read_machine.py",
        "if location.output is not None and self._damage is None:",
        "if location.output is not None:",
        (READ_MACHINE,),
    ),
)
