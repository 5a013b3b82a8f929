"""A producer for `votesync send` that keeps its own count, and checks what `send` says at its end against the file."""

import os
import re
import shlex
import subprocess
import threading

from tests.support.waiting import LIMIT, until

MAX_LINES_AHEAD = 100  # of the acknowledgements, so that a slow machine does not get more to do


class Stream:
    """Writes numbered lines into a `send` for as long as it runs, in pieces that end anywhere. Every 50th line is invalid."""

    def __init__(self, workspace, tag, chance, *words):
        self.workspace = workspace
        self.tag = tag
        self._chance = chance
        self._produced = b""
        self._is_done = threading.Event()
        self._source, self._sink = os.pipe()
        self._acks = workspace.directory / f"{tag}.acks"
        self._errors = workspace.directory / f"{tag}.errors"
        with self._acks.open("w") as acks, self._errors.open("w") as errors:
            self.process = workspace.begin("send", *words, stdin=self._source, stdout=acks, stderr=errors)
        self._producer = threading.Thread(target=self._produce, daemon=True)
        self._producer.start()

    def _produce(self):
        unwritten = b""
        number = 0
        acked = 0
        with self._acks.open("rb") as acks:
            while not self._is_done.wait(0.003):
                acked += acks.read().count(b"\n")
                if number - number // 50 > acked + MAX_LINES_AHEAD:
                    continue
                while len(unwritten) < 100:
                    number += 1
                    unwritten += b"%s %d%s\n" % (self.tag.encode(), number, b"" if number % 50 else b"\x07")
                size = os.write(self._sink, unwritten[: self._chance.randint(1, 100)])
                self._produced += unwritten[:size]
                unwritten = unwritten[size:]
        self._produced += unwritten[: os.write(self._sink, unwritten)]
        os.close(self._sink)

    @property
    def said(self):
        """What `send` has printed on stderr."""
        return self._errors.read_text()

    def await_acks(self, count=1):
        """Wait until so many further lines are acknowledged."""

        def count_acks():
            assert self.process.poll() is None, self.said
            return self._acks.read_bytes().count(b"\n")

        before = count_acks()
        until(lambda: count_acks() >= before + count, "further lines are acknowledged")

    def end_input(self):
        self._is_done.set()

    def finish(self):
        """Wait for the end of `send`, and count what it has read."""
        try:
            self.process.wait(LIMIT)
        finally:
            self.process.kill()
            self.end_input()
        with os.fdopen(self._source, "rb") as source:
            unread = source.read()
        self._producer.join()
        self.read = self._produced[: len(self._produced) - len(unread)]

    def check_account(self):
        """Check that each line that was read is where `send` says. Then follow its advice: each must be there once."""
        in_file = self._list_written()
        assert in_file == valid(1, max(in_file, default=0)), "no line is missing or repeated"
        written = self._find_lines(r"written, up to line (\d+)")
        assert written or "no line " in self.said, self.said
        certain = valid(1, written[-1] if written else 0)
        uncertain = self._find_lines(r"Lines? (\d+)(?: to (\d+))? may be written")
        unsent = self._find_lines(r"Lines? (\d+)(?: to (\d+))? w\w+ read but not sent")
        assert set(certain) <= set(in_file) <= {*certain, *uncertain}, self.said
        count = self.read.count(b"\n")
        refused = [int(number) for number in re.findall(r"line (\d+): not acknowledged \(bad_text\)", self.said)]
        assert {*certain, *uncertain, *unsent, *refused} == set(range(1, count + 1)), self.said
        assert self._find_lines(r"Line (\d+) was read in part") == ([] if self.read[-1:] in b"\n" else [count + 1]), self.said
        advice = re.search(r"from line (\d+) on to `votesync (.*)`", self.said)
        assert advice, self.said
        rest = b"".join(self._produced.splitlines(keepends=True)[int(advice[1]) - 1 :])
        with self.workspace.begin(*shlex.split(advice[2]), stdin=subprocess.PIPE) as continued:
            assert "Ended early" not in continued.communicate(rest.decode(), LIMIT)[1]
        self.check_all_written()

    def check_all_written(self):
        assert self._list_written() == valid(1, self._produced.count(b"\n")), self.said

    def _find_lines(self, pattern):
        match = re.search(pattern, self.said)
        return list(range(int(match[1]), int(match[match.lastindex]) + 1)) if match else []

    def _list_written(self):
        messages = self.workspace.cli("file", "--messages").stdout
        return [int(number) for number in re.findall(rf"^{self.tag} (\d+)$", messages, re.MULTILINE)]


def valid(first, last):
    return [number for number in range(first, last + 1) if number % 50]
