"""Reads the cells of a table that a command has printed."""


def cells(text, column):
    """The non-empty lines of a column."""
    rows = [line.split("│")[1:-1] for line in text.splitlines() if line.startswith("│")]
    return [row[column].strip() for row in rows if row[column].strip()]
