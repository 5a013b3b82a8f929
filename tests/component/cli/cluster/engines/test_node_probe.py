"""The status of a custom node without links, from what it answers on its client port."""

import contextlib
import socket

import pytest

from votesync_cli.cluster.engines.node_probe import REDIRECTS, SPEAKS_TEXT, probe_status

REFUSAL = b'{"ok":false}\n'


@pytest.mark.parametrize(
    ("replies", "expected"),
    [
        ([b'{"ok":true,"role":"leader","healthy":true}\n'], {"role": "leader", "healthy": True, "why": ""}),
        ([b'{"ok":true,"role":"voter"}\n', b'{"ok":true,"last_seq":0}\n'], {"role": "voter", "healthy": True, "why": ""}),
        ([REFUSAL, b'{"ok": true, "last_seq": 0}\r\n'], {"healthy": True, "why": ""}),
        ([None, b'{"ok":true,"last_seq":0}\n'], {"healthy": True, "why": ""}),
        ([REFUSAL, b'{"ok":false,"retry":true}\n'], {"healthy": False, "why": REDIRECTS}),
        ([b'{"ok":true,"healthy":false,"redirects":true}\n'], {"healthy": False, "why": "", "redirects": True}),
        ([b'{"ok":true,"healthy":true,"speaks_text":true}\n'], {"healthy": True, "why": "", "speaks_text": True}),
        ([b"committed"], {"healthy": False, "why": SPEAKS_TEXT}),
        ([REFUSAL, b"[1]\n"], {"healthy": False, "why": "its reply to a client is not a JSON object"}),
        ([None, None], {"healthy": False, "why": "it closes a client's connection without an answer"}),
        ([b"", b""], {"healthy": False, "why": "it does not answer a client within 0.05 s"}),
    ],
)
def test_the_replies_of_a_node_decide_its_status(replies, expected):
    """Each connection gets one of the replies. None closes it."""
    unused = list(replies)
    with contextlib.ExitStack() as stack:

        def connect():
            ours, theirs = socket.socketpair()
            stack.enter_context(theirs)
            reply = unused.pop(0)
            if reply is None:
                theirs.shutdown(socket.SHUT_WR)
            else:
                theirs.sendall(reply)
            return ours

        answer = probe_status(connect, 0.05)
    assert answer.status == {"ok": True, **expected}
    assert answer.redirects == (expected["why"] == REDIRECTS)
    assert unused == []
