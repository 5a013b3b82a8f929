"""The label on the arrow of an HTTP message."""

import pytest

from votesync_cli.evidence.votelog.activity import label_message


@pytest.mark.parametrize(
    ("text", "label"),
    [
        ("GET /request_vote?term=3 HTTP/1.1\r\nHost: a", "GET /request_vote"),
        ("POST /RPC2 HTTP/1.1\r\n\r\n<methodCall>\n<methodName>append_entries</methodName>", "POST /RPC2 append_entries"),
        ("HTTP/1.0 404 Not Found\r\nServer: a", "404 Not Found"),
    ],
)
def test_it_is_the_method_and_path_or_the_status(text, label):
    assert label_message(text) == label
