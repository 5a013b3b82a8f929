"""Byte streams as any program might send them, cut into reads anywhere."""

import itertools
import pickle

from hypothesis import strategies as st

from node_runtime.protocol.codec import encode_frame
from node_runtime.protocol.messages import ReadRequest

HTTP = [
    b"POST /vote HTTP/1.1\r\nHost: a\r\ncontent-length: 12\r\n\r\n<a>\n\r\n\r\n</a>",
    b"GET /?term=1 HTTP/1.0\r\n\r\n",
    b"HTTP/1.1 100 Continue\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n\x00\n\n\r\nA;x\r\n0123456789\r\n0\r\nA: b\r\n\r\n",
    b"HTTP/1.1 204 No Content\r\n\r\n",
]
_PIECES = [
    *HTTP,
    encode_frame(b"12345678", 1, ReadRequest(7, 1)),
    pickle.dumps({"a": 1}),
    b"VSR PREPARE view=1\n",
    b'MSG 8\n{"a": 1}',
    b'{"a": 1}\n',
    b"ask 1\n",
    b"8\n",
    b"\n",
]


@st.composite
def reads_of_any_stream(draw):
    """Return the reads of a stream, none of which is empty. Its pieces are cut apart, cut up, or read together."""
    pieces = draw(st.lists(st.binary() | st.text().map(str.encode) | st.sampled_from(_PIECES), max_size=8))
    stream = b"".join(pieces)
    ends = list(itertools.accumulate(map(len, pieces), initial=0))
    cuts = draw(st.sets(st.sampled_from(ends) | st.integers(0, len(stream))) | st.just(range(min(len(stream), 100))))
    return [stream[start:end] for start, end in itertools.pairwise(sorted({0, *cuts, len(stream)}))]
