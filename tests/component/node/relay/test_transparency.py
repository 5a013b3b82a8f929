"""The law of the links: without a fault that fires, every byte arrives unchanged, and without waiting for later ones."""

import asyncio

from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.byte_streams import reads_of_any_stream
from tests.support.relay_link import Link

PATIENCE = 30  # seconds after which bytes count as stuck
IDLE_FAULTS = st.lists(st.tuples(st.sampled_from(["drop", "dup", "reorder"]), st.booleans()), max_size=3)


async def echo_each_read(reads, idle_faults):
    async with Link() as link, link.node():
        await link.relay.wait_for_open_links()
        for kind, is_transport in idle_faults:
            link.fault(kind, 0, 1, amount=0, transport=is_transport)
            link.fault(kind, 1, 0, amount=0, transport=is_transport)
        reader, writer = await link.call()
        async with asyncio.timeout(PATIENCE):
            for read in reads:
                writer.write(read)
                assert await reader.readexactly(len(read)) == read  # before the next one is sent
            writer.write_eof()
            assert await reader.read() == b""
        writer.close()
        assert link.heard == b"".join(reads)
        for traffic in link.relay.traffic.values():
            assert traffic.bytes == len(link.heard)
            assert (traffic.dropped, traffic.duplicated, traffic.delayed, traffic.overtaking, traffic.line_faults) == (0,) * 5


@settings(deadline=None)
@given(reads_of_any_stream(), IDLE_FAULTS)
@example([b"VSR PREPARE view=1 op=0\n"], [])
@example([b"ask 1\n", b"MSG 2\nhi"], [("dup", False)])
def test_any_stream_arrives_unchanged_and_at_once_wherever_it_is_cut(reads, idle_faults):
    asyncio.run(echo_each_read(reads, idle_faults))
