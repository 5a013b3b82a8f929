"""Which address the page is shared under, how updates reach its viewers, and which lines of a busy cluster it reads."""

import asyncio
import json
import re

import pytest

from node_runtime.protocol.votelog import encode
from tests.support.run_builders import FakeCluster
from votesync_cli.errors import UsageError
from votesync_cli.live.hub import MAX_STREAMS_PER_ADDRESS, MAX_UPDATES, EventHub
from votesync_cli.live.log_filter import LogFilter, read_state_lines
from votesync_cli.live.network import build_guest_url, choose_address


@pytest.mark.parametrize(
    ("wanted", "other"),
    [
        (("Wi-Fi", "192.168.1.20"), ("vEthernet (WSL (Hyper-V firewall))", "172.20.0.1")),
        (("WLAN", "192.168.178.20"), ("Ethernet", "169.254.3.4")),
        (("Ethernet 3", "192.168.178.20"), ("Ethernet 2", "192.168.56.1")),
        (("Ethernet", "192.168.178.20"), ("VMware Network Adapter VMnet8", "192.168.10.1")),
        (("en0", "192.168.178.20"), ("bridge100", "192.168.1.1")),
        (("eth0", "198.18.0.9"), ("docker0", "172.17.0.1")),
        (("wlp3s0", "192.168.1.20"), ("tailscale0", "100.64.0.1")),
    ],
)
def test_guests_get_the_address_of_the_real_network(wanted, other):
    assert choose_address([("lo", "127.0.0.1"), other, wanted]) == wanted[1]


@pytest.mark.parametrize(
    ("address", "url"),
    [
        ("192.168.1.20", "http://192.168.1.20:8765/"),
        ("Laptop.local:80", "http://laptop.local:80/"),
        ("http://laptop/", "http://laptop:8765/"),
    ],
)
def test_the_address_to_share_may_have_a_port(address, url):
    assert build_guest_url(address, 8765) == url


@pytest.mark.parametrize("address", ["", "two words", "host:99999", "host/path"])
def test_anything_else_is_no_address(address):
    with pytest.raises(UsageError, match="--address cannot be"):
        build_guest_url(address, 8765)


def read_event_names(text):
    return re.findall(r"event: (\w+)", text)


async def open_streams(hub, cursor, count):
    streams = [hub.stream("one browser", cursor, is_first=True) for _ in range(count)]
    return [read_event_names(await anext(stream)) for stream in streams]


def test_further_tabs_of_a_browser_poll_and_miss_nothing():
    hub = EventHub()
    hub.publish("proof", "old")
    cursor = hub.cursor
    hub.append("update", 1)
    hub.publish("proof", "new")
    *streaming, polling = asyncio.run(open_streams(hub, cursor, MAX_STREAMS_PER_ADDRESS + 1))
    assert streaming == [["update", "proof", "synced"]] * MAX_STREAMS_PER_ADDRESS
    assert polling == ["update", "proof", "poll"]


def test_a_viewer_that_has_missed_too_much_loads_the_page_again():
    hub = EventHub()
    cursor = hub.cursor
    for number in range(MAX_UPDATES + 1):
        hub.append("update", number)
    assert asyncio.run(open_streams(hub, cursor, 1)) == [["reload"]]


def make_busy_filter(rate):
    log_filter = LogFilter()
    log_filter.measure(0.0)
    for number in 1, rate:
        log_filter.filter_lines(b'{"event":"ballot","round":%d}\n' % number)
    log_filter.measure(1.0)
    return log_filter


def test_of_a_busy_cluster_some_rounds_are_kept_and_the_end_of_each_log():
    maker = FakeCluster(3)
    for _ in range(110):
        maker.round(0)
    log_filter = make_busy_filter(rate=150)
    kept = [json.loads(line) for line in log_filter.filter_lines(encode(*maker.logs[1])).splitlines()]
    assert [event["round"] for event in kept if event["event"] == "vote"] == [49, 50, 99, 100, 111]
    assert [event for event in kept if "round" not in event] == [event for event in maker.logs[1] if "round" not in event]
    assert make_busy_filter(rate=20).interval == 1


def test_the_past_ends_at_a_time_with_the_last_vote_before_it():
    maker = FakeCluster(3)
    for _ in range(20):
        maker.round(0)
    until = next(event["ts"] for event in maker.logs[1] if event.get("round") == 15)
    text = encode(*maker.logs[1])
    chunks = [text[start : start + 1000] for start in range(0, len(text), 1000)]
    events = [json.loads(line) for line in read_state_lines(chunks, until)]
    assert events[0]["event"] == "start"
    assert events[-1]["round"] == 14
