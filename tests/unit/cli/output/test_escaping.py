"""Users' text is shown as it is, except for what could control a terminal or mislead a reader."""

import pytest

from votesync_cli.result import escape_text


@pytest.mark.parametrize(
    "text",
    [
        "family \U0001f468\u200d\U0001f469\u200d\U0001f467, \u2764\ufe0f\u200d\U0001f525",
        "\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",  # the flag of Scotland
        "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645",  # Persian, with a non-joiner
        "10\xa0km, 5\u202f%, \u65e5\u3000\u672c",
        "\U0001faea",  # an emoji that is newer than some versions of Python
    ],
)
def test_ordinary_text_is_unchanged(text):
    assert escape_text(text) == text


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("\x1b[2J\x9b\t\r\x7f", r"\x1b[2J\x9b\t\r\x7f"),
        ("a\u2028b", r"a\u2028b"),
        ("\u202egnp.exe", r"\u202egnp.exe"),
        ("ad\u200b\u200dmin", r"ad\u200b\u200dmin"),
        ("\ufeffa", r"\ufeffa"),
        ("ok\U000e0068\U000e0069", r"ok\U000e0068\U000e0069"),
        ("\udcff", r"\udcff"),
    ],
)
def test_control_and_hidden_characters_are_escaped(text, shown):
    assert escape_text(text) == shown
