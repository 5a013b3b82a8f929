"""Makes the lines that the links log about the messages of custom nodes."""

from node_runtime.protocol.votelog import encode

NOW = 1_800_000_000


def record(at, **fields):
    """A line of the links' log at this millisecond."""
    return encode({"ts": round(NOW + at / 1000, 6), "mono": at * 1000, **fields})


def message_record(at, text, *, sent=None, arrives=None, **fields):
    arrivals = [at * 1000] if arrives is None else [time * 1000 for time in arrives]
    route = {"message": at, "from": 0, "to": 1}
    return record(at, **route, sent=(sent or at) * 1000, arrives=arrivals, size=len(text), text=text, **fields)
