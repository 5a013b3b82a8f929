"""The status line fills one row of the terminal, so that the next one replaces it."""

import os
import sys
import termios

from votesync_cli.output.progress import show_status_line


def test_chinese_text_is_cut_by_its_columns(monkeypatch):
    main, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (24, 10))
    monkeypatch.setenv("TERM", "xterm")
    with open(main, "rb") as screen, open(terminal, "w", encoding="utf-8") as stderr, monkeypatch.context() as patch:
        patch.setattr(sys, "stderr", stderr)
        show_status_line("等待节点写入文件")
        assert screen.read(len("\r等待节点 \r".encode())).decode() == "\r等待节点 \r"
