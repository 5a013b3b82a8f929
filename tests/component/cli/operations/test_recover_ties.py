"""Where no checksum and no majority decides between two copies, `recover` asks the clients' histories."""

import json
from functools import partial

import pytest

from node_runtime.disk.storage import OsStorage
from node_runtime.protocol.blocks import SEPARATOR, native_block
from node_runtime.recovery.evidence import Basis, FileSources
from node_runtime.recovery.old_file import OldFile
from votesync_cli.operations.recovery.histories import find_sent_lines

TEXTS = {5: "paid 100 €", 6: "paid 200"}
ROUND = b"".join(native_block(1, "a", time, text) for time, text in TEXTS.items()) + SEPARATOR
CHANGED = ROUND.replace(b"100", b"900")


def choose(directory, copies, sent):
    """Return the version of the first round that is chosen if a history has the (time, text) pairs `sent`."""
    events = [{"event": "invoke", "session": "a", "time": time, "text": text} for time, text in sent]
    (directory / "a.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    files = []
    for node, data in enumerate(copies):
        path = directory / f"copy-{node}"
        path.write_bytes(data)
        files.append(OldFile(OsStorage(), str(path), len(data)))
    return FileSources(files, [], partial(find_sent_lines, directory)).read_round(0)


@pytest.mark.parametrize("damaged", [CHANGED, ROUND.replace(b"time: 5", b"time: 4"), ROUND.replace(b"client a", b"client c")])
def test_invariant_117_a_history_decides_a_tie(tmp_path, damaged):
    for copies in ([damaged, ROUND], [ROUND, damaged]):
        assert choose(tmp_path, copies, TEXTS.items()) == (ROUND, Basis.HISTORY)


@pytest.mark.parametrize(
    ("copies", "sent"),
    [
        pytest.param([CHANGED, ROUND], [(6, "paid 200")], id="neither was recorded"),
        pytest.param([CHANGED, ROUND], [*TEXTS.items(), (5, "paid 900 €")], id="both were sent"),
        pytest.param([CHANGED, ROUND.replace(b"200", b"300")], TEXTS.items(), id="both are damaged"),
        pytest.param([ROUND.replace(b"Container 1", b"Container 0", 1), ROUND], TEXTS.items(), id="another node"),
        pytest.param([CHANGED, native_block(1, "a", 5, TEXTS[5])], TEXTS.items(), id="the intact copy is cut"),
    ],
)
def test_a_tie_that_the_histories_cannot_decide_remains_a_guess(tmp_path, copies, sent):
    assert choose(tmp_path, copies, sent) == (copies[0], Basis.GUESS)
