"""Whatever was done to the file, every sentence of the diagnosis is true, and together they account for the whole file.

The oracle reads the sentences as a user does, and shares no code with the product.
"""

import gzip
import re
from collections import Counter
from random import Random

import pytest

from tests.support.journal_builders import chain, write
from tests.support.verify_builders import file_of, write_output
from votesync_cli.verify.diagnosis.causes import diagnose
from votesync_cli.verify.rules.check import Evidence, check

TEXTS = ("item {}", "{}", "café {}", "ends with a space {} ", "same")


def make_rounds(rng):
    """Rounds as `append_all` makes them: messages may share their time, and one may be the beginning of another."""
    rounds = []
    for number in range(rng.choice((1, 3, 12))):
        text = rng.choice(TEXTS)
        node = rng.randrange(2)
        rounds.append([(node, "a", 1000 + number, text.format(10**index)) for index in range(rng.randint(1, 4))])
    return rounds


# --- edits of lines ---


def pick_span(lines, rng, near):
    start = min(len(lines), near + rng.randint(0, 3)) if rng.random() < 0.6 else rng.randint(0, len(lines))
    return slice(start, start + rng.choice((1, 1, 2, 2, 3, 9)))


def edit_lines(lines, rng, near):
    lines = list(lines)
    span = pick_span(lines, rng, near)
    taken = lines[span]
    match rng.choice(("change", "change", "delete", "delete", "add", "copy", "move", "shuffle", "join", "zero", "quote")):
        case "change":
            lines[span] = [line[:-1] + b"!\n" for line in taken[:2]] + taken[2:]
        case "delete":
            del lines[span]
        case "add":
            lines[span.start : span.start] = rng.choice(([b"hello\n"], [b"\n"], [b"Container 1 \n", b"Mensagem: forged\n"]))
        case "copy":
            lines[span.start : span.start] = lines[pick_span(lines, rng, 0)]
        case "move":
            del lines[span]
            position = rng.randint(0, len(lines))
            lines[position:position] = taken
        case "shuffle":
            lines[span] = rng.sample(taken, len(taken))
        case "join":
            lines[span] = [b"|".join(line[:-1] for line in taken) + b"\n"]
        case "zero":
            lines[span] = [bytes(max(1, len(b"".join(taken))) - 1) + b"\n"]
        case "quote":
            lines[span] = [b"> " + line for line in taken]
    return lines


def edit_file(data, rng):
    lines = data.splitlines(keepends=True)
    near = rng.randint(0, len(lines))
    for _ in range(rng.choice((0, 1, 1, 2, 2, 3, 6, 15))):
        lines = edit_lines(lines, rng, near)
    whole_file_edits = (
        sorted,
        lambda lines: lines[::-1],
        lambda lines: rng.sample(lines, len(lines)),
        lambda lines: [line for line in lines if rng.random() < 0.8],
        lambda lines: [line for line in lines if line.startswith(b"Mensagem")],
        lambda lines: list(dict.fromkeys(lines)),
    )
    data = b"".join(rng.choice(whole_file_edits)(lines) if rng.random() < 0.2 else lines)
    cut = rng.randint(0, len(data))
    data = rng.choice((*[data] * 8, data[:cut], data[:cut] + bytes(len(data) - cut), data[:-1], data[cut:]))
    ways_to_save = (
        lambda: data.replace(b"\n", b"\r\n"),
        lambda: data.replace(b"\n", b"\r"),
        lambda: data.replace(b" \n", b"\n"),
        lambda: data.decode(errors="replace").replace("\n", "\r\n").encode("utf-16"),
        lambda: data.decode(errors="replace").encode("utf-8-sig"),
        lambda: data.decode(errors="replace").encode("latin-1", "replace"),
        lambda: gzip.compress(data),
    )
    return rng.choice(ways_to_save)() if rng.random() < 0.3 else data


# --- the oracle ---

LINES = r"lines? (\d+)(?: (?:and|to) (\d+))?"


def is_message(line):
    return line.startswith(b"Mensagem:")


def take(sentences, pattern):
    """Remove the sentence that matches, and return the match."""
    for sentence in sentences:
        if match := re.fullmatch(pattern, sentence):
            sentences.remove(sentence)
            return match
    return None


def undo_saving(data, decided, sentences):
    """Return the lines of the file without the changes of its form that the sentences name."""
    if take(sentences, "the file was saved with gzip compression, .*"):
        data = gzip.decompress(data)
    if take(sentences, "the file was saved with UTF-16, .*"):
        data = data.decode("utf-16").encode()
    if take(sentences, "the file was saved with a byte order mark, .*"):
        data = data.decode("utf-8-sig").encode()
    if take(sentences, "the lines end with CR instead of LF"):
        assert b"\n" not in data
        data = data.replace(b"\r", b"\n")
    if match := take(sentences, r"(\d+) lines? ends? with CRLF instead of LF, .*"):
        assert int(match[1]) == data.count(b"\r\n")
        data = data.replace(b"\r\n", b"\n")
    lines = re.findall(rb".*\n|.+", data)
    if match := take(sentences, r"the whitespace at the end of (\d+) lines? was changed, .*"):
        trimmed = {line.rstrip() + b"\n": line for line in decided if line.rstrip() + b"\n" not in decided}
        assert int(match[1]) == sum(line in trimmed for line in lines)
        lines = [trimmed.get(line, line) for line in lines]
    if match := take(sentences, r"the newline at the end of the last line, (\d+), is missing"):
        assert int(match[1]) == len(lines)
        assert not lines[-1].endswith(b"\n")
        lines[-1] += b"\n"
    return lines


def check_summary(sentence, now, decided):
    missing = Counter(decided) - Counter(now)
    surplus = Counter(now) - Counter(decided)
    first = int(re.search(r"from line (\d+) on", sentence)[1]) - 1
    assert now[:first] == decided[:first]
    assert now[first : first + 1] != decided[first : first + 1]
    if sentence.startswith("all "):
        assert (missing, surplus, int(sentence.split()[1])) == (Counter(), Counter(), len(now))
        return

    def stated(pattern):
        return int(match[1]) if (match := re.search(pattern, sentence)) else 0

    lost = [line for line in missing.elements() if is_message(line)]
    extra = [line for line in surplus.elements() if is_message(line)]
    assert stated(r"(\d+) of \d+ messages? \w+ missing") == len(lost)
    assert ("every message is there" in sentence) == (not lost)
    assert stated(r"(\d+) messages? \w+ in no journal") == sum(line not in decided for line in extra)
    assert stated(r"(\d+) messages? \w+ repeated") == sum(line in decided for line in extra)
    assert "or changed" in sentence or not lost or {*now} <= {*decided}
    single = [line for line in now if is_message(line) and now.count(line) == decided.count(line) == 1]
    assert ("another order" in sentence) == (single != sorted(single, key=decided.index))


def assert_nowhere(lines, now):
    assert not [line for line in lines if is_message(line) and line in b"".join(now) + b"\n"]


def apply_change(sentence, now, rest, start):
    """Check a change at index `start` of the file. Return how many lines it takes of the file, and of the `rest` to come."""
    if match := re.fullmatch(r"(\d+) lines? \w+ deleted (before line \d+|at the end)", sentence):
        assert match[2] == (f"before line {start + 1}" if start < len(now) else "at the end")
        assert_nowhere(rest[: int(match[1])], now)
        return 0, int(match[1])
    if match := re.match(r"(?:the file was cut|nothing is left in the file): (\d+) lines? \w+ missing", sentence):
        assert int(match[1]) == len(rest)
        assert b"".join(rest).startswith(b"".join(now[start:]))
        assert sentence.startswith("the file") or not now
        assert_nowhere(rest, now)
        return len(now) - start, len(rest)
    if match := re.fullmatch(r"the messages in lines (\d+) and (\d+) were swapped", sentence):
        first, last = int(match[1]) - 1 - start, int(match[2]) - 1 - start
        span = now[start : start + last + 1]
        assert (span[first], span[last]) == (rest[last], rest[first])
        assert span[first + 1 : last - 1] == rest[first + 1 : last - 1]
        assert sorted(span) == sorted(rest[: last + 1])
        return last + 1, last + 1
    match = re.fullmatch(rf"{LINES}(?:, with ([\d,]+) zero bytes,)? (.*)", sentence)
    lines = now[int(match[1]) - 1 : int(match[2] or match[1])]
    what = match[4]
    assert int(match[1]) == start + 1
    if "not in the order" in what:
        assert sorted(lines) == sorted(rest[: len(lines)])
        return len(lines), len(lines)
    if "changed after" in what:
        assert lines != rest[: len(lines)]
        return len(lines), len(lines)
    if replaced := re.match(r"\w+ in the place of (\d+) decided lines?(?:: (\d+) message)?", what):
        absent = [line for line in rest[: int(replaced[1])] if is_message(line) and line not in now]
        assert len(absent) == int(replaced[2] or 0)
        return len(lines), int(replaced[1])
    if original := re.search(f"repetition of {LINES}", what):
        assert lines == now[int(original[1]) - 1 : int(original[2] or original[1])]
    assert "added" in what
    return len(lines), 0


def check_diagnosis(causes, data, decided_data):
    sentences = [cause.what for cause in causes]
    decided = decided_data.splitlines(keepends=True)
    now = undo_saving(data, decided, sentences)
    if sentences and re.match("from line|all ", sentences[0]):
        (sentence,) = sentences
        check_summary(sentence, now, decided)
        return
    changes = [cause for cause in causes if cause.what in sentences]
    position = 0
    for cause in sorted(changes, key=lambda cause: (cause.line, cause.cause != "deleted")):
        start = cause.line - 1
        if cause.what.startswith("the file was cut") and start == len(now) and not now[-1].endswith(b"\n"):
            now[-1] += b"\n"  # it was cut right before the end of a line
        assert now[position:start] == decided[: start - position], cause.what
        decided = decided[start - position :]
        now_count, decided_count = apply_change(cause.what, now, decided, start)
        position = start + now_count
        decided = decided[decided_count:]
    assert now[position:] == decided


def try_edits(directory, seed, count):
    """Check the diagnoses of edits of one file, and return the kinds of their causes."""
    rng = Random(seed)
    rounds = make_rounds(rng)
    made = chain(rounds)
    evidence = Evidence(journals=[write(directory, 0, made, len(made), len(made), nodes=1)])
    kinds = Counter()
    for _ in range(count):
        data = edit_file(file_of(rounds), rng)
        if data != file_of(rounds):
            path = write_output(directory, data)
            causes = diagnose(check(path, evidence), path, evidence).diagnoses
            print(file_of(rounds), data, *(cause.what for cause in causes), sep="\n")  # shown if it fails
            check_diagnosis(causes, data, file_of(rounds))
            kinds.update(cause.cause for cause in causes)
    return kinds


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 100), marks=pytest.mark.long)])
def test_a_diagnosis_is_true_and_complete(tmp_path_factory, seeds):
    kinds = sum((try_edits(tmp_path_factory.mktemp("edits"), seed, 60) for seed in seeds), Counter())
    assert {"changed", "deleted", "added", "repeated", "moved", "whitespace", "encoding", "too-short", "different"} <= {*kinds}
