"""Words that the rules, the findings and the report share."""

from votesync_cli.result import plural

NEEDS_INTACT_FILE = "an undamaged file"  # instead of evidence, if that is not what a rule lacks
NEEDS_KNOWN_FORM = "lines in the form that votesync's nodes write"
NEEDS_BLOCK = "at least one message"
NEEDS_ONE_TIME = "a message with a valid time"
NEEDS_ALL_TIMES = "a time in each message"
NEEDS_ON_BLOCKS = (NEEDS_BLOCK, NEEDS_ONE_TIME, NEEDS_ALL_TIMES)


def count_unanswered(count: int) -> str:
    """Return a clause on so many messages without an answer."""
    return f"{plural(count, 'message')} {'has' if count == 1 else 'have'} no answer"


def capitalize(text: str) -> str:
    """Return the text with a capital first letter. Unlike `str.capitalize`, leave the others as they are."""
    return text[:1].upper() + text[1:]


def make_clause(sentences: str) -> str:
    """Return sentences as a clause. The first word keeps its capital letter if it may be a name."""
    first, _, rest = sentences.removesuffix(".").partition(" ")
    return f"{first.lower() if first.isalpha() and first.istitle() else first} {rest}"
