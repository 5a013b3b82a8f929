"""Cuts a stream of bytes into lines, in bounded memory. No I/O."""

from node_runtime.protocol.messages import MAX_MESSAGE

_KEPT_BYTES = 4 * MAX_MESSAGE  # of a line that is too long: enough to see what is wrong with it


class LineSplitter:
    """Takes pieces of any size. Of a line that is too long for any node, it passes on the beginning and drops the rest."""

    def __init__(self) -> None:
        self.rest = b""  # the beginning of the next line
        self.is_skipping = False  # the end of a line that is too long has not come yet

    def split(self, data: bytes) -> bytes:
        """Return the lines that `data` completes, each with its line feed."""
        if self.is_skipping:
            _, line_feed, data = data.partition(b"\n")
            self.is_skipping = not line_feed
        lines, line_feed, self.rest = (self.rest + data).rpartition(b"\n")
        if len(self.rest) <= _KEPT_BYTES:
            return lines + line_feed
        shortened = self.rest[:_KEPT_BYTES] + b"...\n"  # the dots keep it too long, even if it was cut after carriage returns
        self.rest = b""
        self.is_skipping = True
        return lines + line_feed + shortened

    def finish(self) -> bytes:
        """Return the last line of the stream, if it lacks a line feed."""
        return self.split(b"\n") if self.rest else b""
