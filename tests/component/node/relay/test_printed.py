"""The links record what local nodes print."""

import json

from node_runtime.relay.printed import PrintedLines
from node_runtime.relay.traffic import TrafficLog


async def test_complete_lines_are_recorded_once_and_a_flood_is_skipped(tmp_path):
    written = []
    log = TrafficLog(written.append)
    path = tmp_path / "cluster_sync_1.log"
    lines = PrintedLines([path], log, from_start=True)
    for data in (b"one\r\ntw", b"", b"o \xff\n", b"x" * 100_000 + b"\nlast\n"):
        with path.open("ab") as file:
            file.write(data)
        lines.record_new_lines()
    log.flush()
    printed = [json.loads(line)["printed"] for line in b"".join(written).splitlines()]
    assert printed == ["one", "two \ufffd", "[83,622 bytes of output are not recorded]", "last"]
