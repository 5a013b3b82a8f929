"""Runs `up --fresh`, `wait` and `verify` on a terminal, as a student does after each edit."""

from tests.support.terminal import Terminal


def show_on_terminal(workspace, *words):
    with Terminal(workspace.command(*words), workspace.directory, **workspace.variables) as terminal:
        assert terminal.wait() == 0, terminal.list_lines()
        return terminal.list_lines()


def check_short_loop(workspace):
    """Repeat the first, finished run of three correct nodes and three clients, and return what stays on the screen."""
    old_file = workspace.output.read_bytes()
    started = show_on_terminal(workspace, "up", "--fresh") + show_on_terminal(workspace, "wait")
    lines = started + show_on_terminal(workspace, "verify", "--messages", str(old_file.count(b"Mensagem")))
    screen = "\n".join(lines)
    print(screen)
    assert "3 of 3 clients finished" in screen
    assert "To test the current code" not in screen
    assert [path.read_bytes() for path in workspace.output.parent.glob("output-*.txt")] == [old_file]
    assert workspace.output.read_bytes().count(b"Mensagem") == old_file.count(b"Mensagem")
    assert [run["state"] for run in workspace.rows("runs")] == ["kept", "open"]
    assert len(started) <= 11
    assert len(lines) <= 24, "the three commands and the five answers fit on one screen"
    return screen
