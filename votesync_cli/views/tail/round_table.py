"""The default table of `tail`: for each round, who voted, and which messages were written by whom, in order."""

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime, tzinfo
from typing import NamedTuple

from rich import box
from rich.cells import cell_len
from rich.console import Console
from rich.table import Table
from rich.text import Text

from node_runtime.protocol.sentences import REJECTION_REASONS
from votesync_cli.evidence.reading.round_messages import ByteReader, read_messages
from votesync_cli.evidence.votelog.blocks import Block, list_misplaced_blocks
from votesync_cli.evidence.votelog.rounds import RoundView
from votesync_cli.evidence.votelog.text import format_duration, format_nodes
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.result import escape_text, plural
from votesync_cli.support.majority import is_majority
from votesync_cli.views.page import row_in_words
from votesync_cli.views.rounds import describe_outcome
from votesync_cli.views.tail.file_rounds import WrittenRound
from votesync_cli.views.terminal import UNLIMITED_WIDTH

MIN_WIDTH = 72  # terminal columns below which the messages would have no room
MAX_WIDTH = 160
CLIENT_COLUMN_FROM = 110  # terminal columns from which the client has a column of its own
MAX_MESSAGES = 10  # messages that are listed for one round
MAX_PIPED_MESSAGES = 100  # the same in a pipe; thousands would be slow to lay out
MAX_LISTED_BYTES = 2 * 1024 * 1024  # more than the largest round has
MAX_MESSAGE_LINES = 3
UNIX_MICROSECONDS = range(10**15, 5 * 10**15)  # timestamps from 2001 to 2128; others are shown as numbers
MIN_SHORTENED_NAME = 6  # characters of a long client name that are worth showing
PIPED_WIDTH_STEP = 40  # columns by which a piped table grows at least, so that few long messages need a new one

MessageReader = Callable[[RoundView], Sequence[Block] | None]  # None: their lines have another form


class MessageRow(NamedTuple):
    """The cells of one line in the message columns."""

    writer: str = ""
    timestamp: str = ""
    client: str = ""
    text: str = ""
    is_note: bool = False
    section: str = ""  # the time in the critical section


class MessageTable:
    """Renders rounds as lines of a Rich table that grows downwards.

    Each round is rendered as a table of its own with fixed column widths, whose top and bottom borders are left out where it
    continues the previous one. A round that is known only from the file has critical sections in place of votes. Such
    rounds stand between the nodes' lines, so their header is repeated only when a column gets its first value.
    """

    def __init__(
        self, console: Console, voters: VoterHistory, read_messages: MessageReader, zone: tzinfo | None = None
    ) -> None:
        self._console = console
        self._is_piped = console.width == UNLIMITED_WIDTH
        self._voters = voters
        self._read_messages = read_messages
        self._zone = zone
        self._bottom_border: str | None = None  # set while a table is open
        self._widths: dict[str, int] = {}  # of the last round's columns, by title
        self._lines_since_header = 0
        self._filled_columns: set[str] = set()  # by the rounds of the file so far

    def add_round(self, view: RoundView | WrittenRound, width: int) -> list[str]:
        """Return the lines for a round. Other column widths, or a full screen, close the table and begin a new one."""
        lines = []
        is_screen_full = self._console.is_terminal and self._lines_since_header >= max(20, self._console.height - 4)
        is_from_file = isinstance(view, WrittenRound)
        old_widths = self._widths
        table = self._build_table(view, width)
        has_new_layout = self._widths != old_widths
        if has_new_layout or (is_screen_full and not is_from_file):
            lines += self.close()
        is_new = self._bottom_border is None
        table.show_header = has_new_layout if is_from_file else is_new
        with self._console.capture() as capture:
            self._console.print(table, crop=False)
        top_border, *body, self._bottom_border = capture.get().removesuffix("\n").split("\n")
        if is_new:
            self._lines_since_header = 0
        else:
            widths = [column_width + 2 for column_width in self._widths.values()]
            top_border = box.HEAVY_HEAD.substitute(self._console.options).get_row(widths, "row")
        self._lines_since_header += 1 + len(body)
        return [*lines, top_border, *body]

    def close(self) -> list[str]:
        """Return the bottom border if a table is open."""
        border = self._bottom_border
        self._bottom_border = None
        return [] if border is None else [border]

    def _build_table(self, view: RoundView | WrittenRound, total_width: int) -> Table:
        if isinstance(view, WrittenRound):
            self._filled_columns |= _find_filled_columns(view)
            widths = {"Round": 6, "Writer": 7, "Timestamp": 15, "In section": 10}
            round_cells = [Text(str(view.number), "bold")]
            blocks: Sequence[Block] | None = [message.block for message in view.messages]
            rows = list_written_messages(view, self._zone)
        else:
            widths = {"Round": 9, "Votes": 18, "Writer": 6, "Timestamp": 15}
            round_cells = [describe_round(view), describe_votes(view, self._voters.voters_of(view.round))]
            blocks = self._read_messages(view)
            rows = list_messages(view, blocks, self._zone, MAX_PIPED_MESSAGES if self._is_piped else MAX_MESSAGES)
            if not self._is_piped:  # a program gets only the writer's name
                rows = [*map(_mark_handover, rows, rows[1:], strict=False), rows[-1]]
                widths |= {"Round": 8, "Writer": 7}  # the arrow takes no room from the message
        has_client_column = total_width >= CLIENT_COLUMN_FROM
        if has_client_column:
            widths["Client"] = 17
        if isinstance(view, WrittenRound):
            widths = {title: width for title, width in widths.items() if title in self._filled_columns}
        self._widths = widths = self._fit_widths(widths, round_cells[0], rows, total_width)
        table = Table(box=box.HEAVY_HEAD)
        for title, width in widths.items():
            table.add_column(title, width=width, no_wrap=title != "Votes", overflow="ellipsis")
        columns: dict[str, list[Text]] = {"Writer": [], "Timestamp": [], "In section": [], "Client": [], "Message": []}
        for row in rows:
            text = row.text if self._is_piped else row.text[: MAX_MESSAGE_LINES * MAX_WIDTH]
            message_lines = self._wrap(Text(text, "dim" if row.is_note else ""), widths["Message"])
            if row.client and not has_client_column:
                _add_client(message_lines, row.client, widths["Message"])
            blank_lines = [Text()] * (len(message_lines) - 1)
            columns["Writer"] += [Text(row.writer), *blank_lines]
            columns["Timestamp"] += [Text(row.timestamp), *blank_lines]
            columns["In section"] += [Text(row.section), *blank_lines]
            columns["Client"] += [Text(row.client), *blank_lines]
            columns["Message"] += message_lines
        if list_misplaced_blocks(blocks or (), may_be_built_in=not isinstance(view, WrittenRound)):
            columns["Timestamp"].append(Text("not sorted", "bad"))
        message_cells = [Text("\n").join(lines) for title, lines in columns.items() if title in widths]
        table.add_row(*round_cells, *message_cells)
        return table

    def _fit_widths(self, least: dict[str, int], round_cell: Text, rows: Sequence[MessageRow], total: int) -> dict[str, int]:
        """Return the widths of a round's columns. Where they suffice, they are those of the last round."""
        texts = {"Round": round_cell.plain.splitlines(), "Writer": [row.writer for row in rows]}
        widths = least | {title: max(least[title], self._widths.get(title, 0), *map(len, texts[title])) for title in texts}
        borders_and_padding = 3 * (len(widths) + 1) + 1
        room = min(total, MAX_WIDTH) - sum(widths.values()) - borders_and_padding
        if self._is_piped:  # each message stays on one line, for `grep`
            needed = max(cell_len(row.text) for row in rows)
            last_room = self._widths.get("Message", 0)
            if needed <= last_room <= needed + MAX_WIDTH:
                room = last_room
            elif needed > room:
                room = needed + PIPED_WIDTH_STEP
        return widths | {"Message": room}

    def _wrap(self, message: Text, width: int) -> list[Text]:
        """Break a message into at most `MAX_MESSAGE_LINES` lines; the last one ends with "…" if there is more."""
        lines = list(message.wrap(self._console, width, overflow="fold"))
        if len(lines) > MAX_MESSAGE_LINES:
            del lines[MAX_MESSAGE_LINES:]
            lines[-1].truncate(width - 1, overflow="crop")
            lines[-1].append("…")
        return lines


def _mark_handover(row: MessageRow, following: MessageRow) -> MessageRow:
    """Add an arrow to the writer of a row if another node is known to have got the permission after it."""
    is_passed_on = len({row.writer, following.writer} - {"", "?"}) == 2
    return row._replace(writer=f"{row.writer}↓") if is_passed_on else row


def _find_filled_columns(view: WrittenRound) -> set[str]:
    filled = {"Round", "Writer"}
    for each in view.messages:
        values = {"Timestamp": each.block.time, "In section": each.section_us is not None, "Client": each.block.session}
        filled.update(title for title, value in values.items() if value)
    return filled


def describe_round(view: RoundView) -> Text:
    """Return the number of a round, with the term and the leader that proposed it."""
    text = Text.assemble((str(view.round), "bold"))
    if view.term is not None:
        text.append(f"\nterm {view.term}\nleader {view.leader}")
    return text


def describe_votes(view: RoundView, voters: Sequence[int] | None) -> Text:
    """Return the count of the votes, who voted how, and anything unusual. `voters` is None if they are not known."""
    kinds = {node: vote.kind for node, vote in view.votes.items()}
    counted = sorted(kinds) if voters is None else voters
    yes = [node for node in counted if kinds.get(node) in ("yes", "late")]
    no = [node for node in counted if kinds.get(node) == "no"]
    missing = [node for node in voters or () if node not in yes and node not in no]
    lines = [_count_votes(view, len(yes), voters)]
    if yes:
        lines.append(Text(f"yes: {', '.join(map(str, yes))}"))
    for node in no:
        reason = view.votes[node].reason
        lines.append(Text(f"no: {node} ({escape_text(REJECTION_REASONS.get(reason, reason))})", "no"))
    if missing:
        lines.append(Text(f"no answer: {', '.join(map(str, missing))}", "late"))
    lines += [Text(note, "event") for note in describe_outcome(view)]
    for writer in sorted({turn.stand_in for turn in view.turns if turn.stand_in is not None}):
        owners = sorted({turn.owner for turn in view.turns if turn.stand_in == writer})
        lines.append(Text(f"node {writer} wrote in place of {format_nodes(owners)}", "event"))
    return Text("\n").join(lines)


def _count_votes(view: RoundView, yes_count: int, voters: Sequence[int] | None) -> Text:
    """Return e.g. "4 of 5: majority". The leader's log decides whether there was one, since votes may be missing."""
    is_decided = view.state in ("written", "decided")
    if voters is None:
        count = plural(yes_count, "vote")
        if is_decided and view.quorum_us is not None:
            return Text(f"{count}: majority", "good")
        return Text(count)
    count = f"{yes_count} of {len(voters)}"
    has_majority = is_majority(yes_count, len(voters))
    if is_decided and has_majority:
        return Text(f"{count}: majority", "good")
    if is_decided:
        return Text(f"{count} in the logs")
    if has_majority:
        return Text(count)
    return Text(f"{count}: too few", "bad")


def list_messages(view: RoundView, blocks: Sequence[Block] | None, zone: tzinfo | None, limit: int | None) -> list[MessageRow]:
    """Return a row for each of the first `limit` messages of a round, or a note on why they cannot be shown."""
    if blocks is None:
        return [MessageRow(text=f"{plural(view.count or 0, 'message')}, in lines of another form", is_note=True)]
    if not blocks:
        return [MessageRow(text=_explain_missing_messages(view), is_note=True)]
    rows = [_describe_block(block, _name_writer(view, block), zone) for block in blocks[:limit]]
    hidden = (view.count or 0) - len(rows)
    if hidden > 0:
        rows.append(MessageRow(text=f"and {hidden:,} more", is_note=True))
    return rows


def list_written_messages(view: WrittenRound, zone: tzinfo | None) -> list[MessageRow]:
    """Return a row for each message of a round that is known only from the file."""
    rows = [
        _describe_block(each.block, f"node {each.block.node}", zone)._replace(section=format_duration(each.section_us))
        for each in view.messages
    ]
    return rows or [MessageRow(text="no message in the usual form", is_note=True)]


def describe_in_words(view: WrittenRound) -> Iterator[str]:
    """Yield a line for each row that the table would have for a round."""
    for row in list_written_messages(view, None):
        cells = str(view.number or ""), row.writer, row.timestamp, row.section, row.client
        yield f"{row_in_words(('round', 'writer', 'timestamp', 'in section', 'client'), cells)} | {row.text}"


def describe_single_message(view: WrittenRound) -> str:
    """Return the line that replaces the table for a round with at most one message."""
    (row,) = list_written_messages(view, None)
    prefix = f"── round {view.number}: " if view.number else "── "
    if row.is_note:
        return prefix + row.text
    text = row.text if len(row.text) <= MAX_WIDTH else f"{row.text[:MAX_WIDTH]}…"
    facts = {"client": row.client, "time": row.timestamp, "in section": row.section}
    known = ", ".join(f"{name} {value}" for name, value in facts.items() if value not in ("", "-"))
    return f'{prefix}{row.writer} wrote "{text}"' + (f" ({known})" if known else "")


def describe_messages(read_file: ByteReader, view: RoundView, *, lists_all: bool) -> Iterator[str]:
    """Yield a line for each of a round's first messages, or for all of them, if the file has them."""
    if blocks := read_messages(read_file, view, MAX_LISTED_BYTES):
        for row in list_messages(view, blocks, None, None if lists_all else MAX_MESSAGES):
            yield f"  {row.text}" if row.is_note else f"  client {row.client} at {row.timestamp} | {row.text}"


def _describe_block(block: Block, writer: str, zone: tzinfo | None) -> MessageRow:
    return MessageRow(writer, _format_timestamp(block.time, zone), escape_text(block.session), escape_text(block.text))


def _explain_missing_messages(view: RoundView) -> str:
    if view.count is None:
        return "unknown"
    if view.count == 0:
        return "no messages"
    if view.state == "written":
        return f"{plural(view.count, 'message')}, not found in the file"
    return plural(view.count, "message")


def _name_writer(view: RoundView, block: Block) -> str:
    """Return the node whose turn covers a block; "?" if the logs do not have the grant."""
    offset = (view.start or 0) + block.offset
    for turn in view.turns:
        if turn.start <= offset < turn.end:
            return f"node {turn.writer}"
    return "?"


def _format_timestamp(text: str, zone: tzinfo | None) -> str:
    """Return Unix microseconds as a time of day. Clients may use any other number, which is shown as it is."""
    if not text.isdecimal() or len(text) > 16 or int(text) not in UNIX_MICROSECONDS:
        return text
    seconds, microseconds = divmod(int(text), 1_000_000)
    return f"{datetime.fromtimestamp(seconds, zone):%H:%M:%S}.{microseconds:06}"


def _add_client(lines: list[Text], client: str, width: int) -> None:
    """Name the client after its message, or on the next line. A name too long for that gets only the space that is left."""
    last = lines[-1]
    free = width - last.cell_len - 1
    label = f"(client {client})"
    if len(label) <= free:
        last.append(f" {label}", "dim")
    elif len(label) <= width:
        lines.append(Text(label, "dim"))
    elif (room := free - len("()")) > MIN_SHORTENED_NAME:
        name = client if len(client) <= room else f"{client[: room - 1]}…"
        last.append(f" ({name})", "dim")
