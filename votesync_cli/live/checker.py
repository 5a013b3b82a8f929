"""Runs `votesync verify` for the page again and again, and reports when its result is out of date."""

import math
import os
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from node_runtime import platform
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.live.hub import EventHub
from votesync_cli.live.runner import CommandCancelled
from votesync_cli.live.watch import ClusterWatcher
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.jsonlines import parse_json_lines
from votesync_cli.verify.decision import Result
from votesync_cli.verify.finding import Code
from votesync_cli.views.timeline.page import describe_verdict

POLL_INTERVAL = 0.5  # seconds
PAUSE_FACTOR = 15  # the pause after a check, as a multiple of its processor time
MIN_PAUSE = 3.0  # seconds
OUTDATED_AFTER = 20.0  # seconds for which a verdict is still shown although the file has changed

BUSY = "Not checked while the cluster is busy."

RunVerify = Callable[[], subprocess.CompletedProcess[str]]


class FileChecker(threading.Thread):
    """Publishes the verdict (the event `proof`) and its `violations`.

    `run_verify` may raise subprocess.TimeoutExpired, and CommandCancelled if the cluster becomes busy meanwhile.
    """

    def __init__(self, run_verify: RunVerify, watcher: ClusterWatcher, hub: EventHub) -> None:
        super().__init__(name="checker", daemon=True)
        self._run_verify = run_verify
        self._watcher = watcher
        self._hub = hub
        self._verdict: dict[str, Any] | None = None
        self._checked_at = ""
        self._reason = ""  # why the verdict is out of date, as published

    def run(self) -> None:
        """Check until the watcher stops. A busy cluster is not checked, because reading the whole run would slow it down.

        The result can change although the file does not: a node may hang or print an error. So the checks never end.
        """
        watcher = self._watcher
        checked_stamp = (0, 0)
        checked_services = watcher.service_states
        ended_at = current_at = -math.inf
        pause = MIN_PAUSE
        while not watcher.stopped.wait(POLL_INTERVAL):
            now = time.monotonic()
            stamp = read_file_stamp(watcher.project.output)
            services = watcher.service_states
            if services != checked_services and self._verdict is not None:
                self._publish_outdated("A node or a client has started or stopped since the last check.")
            is_urgent = services != checked_services or (stamp[0] == 0) != (checked_stamp[0] == 0)
            if not watcher.log_filter.is_measured:
                current_at = now
            elif watcher.is_busy():
                self._publish_outdated(BUSY)
            elif now >= ended_at + (MIN_PAUSE if is_urgent else pause):
                checked_stamp, checked_services = stamp, services
                cpu_before = _read_child_cpu_time()
                self.check()
                ended_at = current_at = time.monotonic()
                pause = max(MIN_PAUSE, PAUSE_FACTOR * (_read_child_cpu_time() - cpu_before))
            elif stamp == checked_stamp:
                current_at = now
            elif now - current_at > OUTDATED_AFTER:
                self._publish_outdated("The file has changed since the last check.")

    def check(self) -> None:
        """Run one check, and publish its verdict or why there is none."""
        timer = threading.Timer(OUTDATED_AFTER, self._publish_outdated, ["The file is being checked."])
        timer.daemon = True
        timer.start()
        try:
            result = self._run_verify()
        except subprocess.TimeoutExpired as error:
            self._publish_outdated(
                f"Not checked: that took more than {error.timeout:g} seconds. Run {format_command('verify')}."
            )
            return
        except CommandCancelled:
            log_suppressed_error()
            self._publish_outdated(BUSY)
            return
        except OSError as error:
            self._publish_outdated(f"Not checked: {error.strerror}.")
            return
        finally:
            timer.cancel()
        # Guests see the next step too, and its commands would name the directory of the project.
        rows = remove_directories(list(parse_json_lines(result.stdout.splitlines())), [self._watcher.project.directory])
        verdict = describe_verdict(rows)
        if verdict is None:
            reason = result.stderr.strip().partition("\n")[0] or f"verify ended with exit code {result.returncode}."
            self._publish_outdated(f"Not checked: {reason}")
            return
        self._checked_at = time.strftime("%H:%M:%S")
        if verdict == self._verdict and not self._reason:  # the page would play the violations again
            return
        self._verdict = verdict
        self._reason = ""
        self._hub.publish("violations", self._locate_violations(rows))
        self._hub.publish("proof", verdict)

    def _publish_outdated(self, reason: str) -> None:
        """Replace the verdict by the reason why it is out of date. A failure stays until the next check has a result."""
        last = self._verdict
        if reason == self._reason or (last is not None and last["verdict"] == Result.FAIL):
            return
        self._reason = reason
        rules = [] if last is None else last["rules"]
        answers = {"answers": last["answers"]} if last and "answers" in last else {}
        before = "" if last is None else f"At {self._checked_at}: {last['text']}"
        self._hub.publish("proof", {"verdict": "", "text": reason, "before": before, "rules": rules} | answers)

    def _locate_violations(self, rows: Sequence[Mapping[str, Any]]) -> list[list[Any]]:
        """Return each broken rule at the round that its counterexample names, or else at the present."""
        feed = self._watcher.feed
        violations = []
        is_mistake = any(each["code"] == Code.BROKEN_RULE for each in rows[-1]["findings"])  # unlike another format or a hang
        for row in rows:
            if row.get("status") != "FAIL" or not is_mistake:
                continue
            example = row.get("counterexample") or {}
            named_rounds = [vote["round"] for vote in example.get("votes") or () if isinstance(vote.get("round"), int)]
            rounds = (found[:3] for number, found in feed.rows.items() if number in named_rounds)
            number, start, duration = next(rounds, [None, feed.end, 0])
            violations.append([row["rule"], start, duration, number, example.get("what") or row["detail"]])
        return violations


def _read_child_cpu_time() -> float:
    """Return the processor seconds of this process's children, which do not depend on the load of the machine."""
    if not platform.IS_POSIX:
        return time.monotonic()  # Windows does not report them
    times = os.times()
    return times.children_user + times.children_system
