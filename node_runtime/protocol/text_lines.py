"""The client's side of the legacy text protocol (docs/reference/protocols.md): its request and its replies."""

COMMITTED = b"committed"
SLEEP = b"sleep"


def text_request(client: int, time: int, body: str) -> bytes:
    """Return the bytes that ask a node to write `body`. They do not end with a newline."""
    return f"client/id{{{client}}}/timestamp{{{time}}}/message{{{body}}}".encode()


def split_reply(received: bytes) -> tuple[bytes, bytes] | None:
    """Return the first reply in `received` and the bytes after it, or None if it is not complete yet.

    Replies have no terminator, so anything that cannot become one of the two known words is returned whole.
    """
    data = received.lstrip()
    for word in (COMMITTED, SLEEP):
        if data.startswith(word):
            return word, data[len(word) :]
        if word.startswith(data):
            return None
    return data, b""
