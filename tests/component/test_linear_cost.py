"""Ten times the input costs about ten times the work, for every pattern and for the readers of ports, output and files."""

import contextlib
import re
from pathlib import Path

import pytest

from node_runtime.load.lines import LineSplitter
from node_runtime.protocol.block_parser import find_blocks
from node_runtime.relay.framing import MessageSplitter
from tests.fuzz.targets import SEEDS, TARGETS
from tests.support.growth import LongInput, find_costly_input
from tests.support.patterns import Use, derive_inputs, find_uses
from tests.support.projects import parse
from votesync.records import to_single_line
from votesync_cli.cluster.engines.log_files import lines_from_chunks
from votesync_cli.cluster.project.compose.variables import parse_env_file
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.votelog.activity import ActivityReader, label_message
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.evidence.votelog.node_output import list_own_lines
from votesync_cli.live.log_filter import read_state_lines
from votesync_cli.output.escapes import escape_codes
from votesync_cli.output.wrapping import wrap_line
from votesync_cli.sections.reader import read_sections
from votesync_cli.support.durations import parse_duration
from votesync_cli.support.printed_errors import excerpt_output, find_error, find_main_error
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.readers.normalize import normalized_file


def find_costly_match(use):
    return find_costly_input(use.apply, derive_inputs(use.pattern), 1000)


def test_every_pattern_of_the_source_takes_linear_time():
    uses = list(find_uses())
    assert ("node_runtime/net/clients/http.py", "match") in {(use.place.partition(":")[0], use.method) for use in uses}
    assert {use.place: costly for use in uses if (costly := find_costly_match(use))} == {}


@pytest.mark.parametrize(
    ("pattern", "method", "is_costly"),
    [
        pytest.param(rb"([A-Z]{1,16}) (?:http://[^/ ]*)?([^ ?]+)\S* HTTP/1\.\d\r?\Z", "match", True, id="adjacent repeats"),
        pytest.param(r"(?:\w+ ?)+;", "match", True, id="nested repeats"),
        pytest.param(r"\d+ms", "search", True, id="a search that begins again at each digit"),
        pytest.param(r"\d+ms", "match", False, id="the same pattern at one position"),
    ],
)
def test_a_pattern_that_backtracks_is_found(pattern, method, is_costly):
    assert bool(find_costly_match(Use("", re.compile(pattern), method))) is is_costly


def save(text):
    path = Path("input")
    path.write_text(text, "utf-8")
    return path


def normalize(text):
    with normalized_file(save(text)) as result:
        return result


def read_each_line(reader, text):
    return [reader.read(line) for line in text.split("\n")]


def on_bytes(read):
    return lambda text: read(text.encode())


def in_pieces(read):
    return on_bytes(lambda data: list(read(data[start : start + 8] for start in range(0, len(data), 8))))


FILE = SEEDS["shared_file"][0].decode()
TRACEBACK = 'Traceback (most recent call last):\n  File "a.py", line 1, in <module>\nValueError: x\nNode.js v1\n'
COMPOSE = 'services:\n  a:\n    image: b\n    command: c "d"\n    environment: [ID=0, "PEERS=0=a:6"]\n    ports: [1:2]\n'
HISTORY = '{"event":"invoke","session":"c","seq":1,"time":1,"mono":1,"node":0,"message":"x"}\n'
# Each reader with valid inputs, whose parts the test repeats.
READERS = {
    **{name: (on_bytes(TARGETS[name]), [seed.decode() for seed in seeds]) for name, seeds in SEEDS.items()},
    "links": (
        on_bytes(lambda data: MessageSplitter().split(data)),
        ['{"a":1}\n', "PUT / HTTP/1.1\nTransfer-Encoding: chunked\n\n1\na\r\n0\n\n"],
    ),
    "recorded messages": (
        lambda text: read_each_line(ActivityReader(), text),
        ['{"ts":1.0,"mono":1,"message":"a","from":0,"to":1}\n'],
    ),
    "labels of messages": (label_message, ['{"type": "a"}', "GET /a HTTP/1.1 <methodName>a<"]),
    "vote logs": (lambda text: read_each_line(LogReader(), text), [SEEDS["evidence"][0].decode()]),
    "lines of a log": (in_pieces(lines_from_chunks), ["a\n"]),
    "the state in a log": (in_pieces(lambda chunks: read_state_lines(chunks, 2.0)), [SEEDS["evidence"][0].decode()]),
    "printed errors": (lambda text: find_error(text.split("\n"), has_exited=True), [TRACEBACK]),
    "errors of the main thread": (lambda text: find_main_error(text.split("\n")), [TRACEBACK]),
    "excerpts of output": (lambda text: excerpt_output([text]), ["a\npanic: b\n"]),
    "a node's own lines": (lambda text: list_own_lines(text.split("\n")), [TRACEBACK]),
    "critical sections": (
        lambda text: read_sections([(node, text.split("\n")) for node in (0, 1)]),
        ["ENTER 1700000000.5\nLEAVE 1700000000.6\n"],
    ),
    "text for a terminal": (lambda text: wrap_line(escape_codes(text), 80), ["\x1b[1mRun `a`: cd 'b' (A=1 docker c)."]),
    "blocks": (on_bytes(lambda data: list(find_blocks(data))), [FILE]),
    "rounds of the file": (on_bytes(lambda data: list(parse_file_rounds(data.splitlines(keepends=True)))), [FILE]),
    "copies of the file": (normalize, [FILE.replace("\n", " \r\n")]),
    "histories": (lambda text: read_histories([save(text)]), [HISTORY]),
    "lines to send": (on_bytes(lambda data: LineSplitter().split(data)), ["a\r\n"]),
    "log records": (to_single_line, ['{"a": "b\\n",\n"c": [1]}']),
    "durations": (parse_duration, ["1m2.5s"]),
    "compose files": (lambda text: parse(text, Path("compose.yml").absolute(), "demo", {}), [COMPOSE]),
    "env files": (lambda text: parse_env_file(text, ".env", {}.get, {}), ["export A=${B:-c} # d\nE=\"f\\n\"\nG='h'\n"]),
}


def vary(sample):
    """Yield a sample with each token or line repeated, once with its rest and once cut off, and runs of one character."""
    yield LongInput("", sample)
    for part in (*re.finditer(r"\w+|(.)\1*|\n", sample), *re.finditer(r".*\n", sample)):
        yield LongInput(sample[: part.start()], part[0], sample[part.end() :])
        yield LongInput(sample[: part.start()], part[0])
    for character in ' \n\0[{"\\':
        yield LongInput("", character, sample)
        yield LongInput(sample, character)


@pytest.mark.parametrize("length", [1000, pytest.param(20_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("name", READERS)
def test_a_reader_takes_linear_time_and_raises_only_its_own_errors(name, length, tmp_path):
    read, samples = READERS[name]

    def read_or_refuse(text):
        with contextlib.suppress(VotesyncError):
            read(text)

    with contextlib.chdir(tmp_path):
        for sample in samples:
            read(sample)  # it is valid, and the imports that it needs are not measured
        assert find_costly_input(read_or_refuse, [each for sample in samples for each in vary(sample)], length) is None
