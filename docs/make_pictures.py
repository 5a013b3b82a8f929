"""Draw the pictures of the README from real runs of real clusters.

    make pictures
    python docs/make_pictures.py tail       only tail.svg; the same for start, top, live and your-node
    python docs/make_pictures.py local      only timeline.svg and report.png

It runs `votesync` in a directory of its own and draws what came out, unaltered. `timeline.svg` has the rounds around the
leader's death, and `report.png` is the top of the report of a short lecture.
"""

import asyncio
import contextlib
import fcntl
import io
import json
import os
import pty
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import termios
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from playwright.sync_api import Page, sync_playwright
from rich.console import Console
from rich.terminal_theme import TerminalTheme
from rich.text import Text

from votesync_cli.cluster.engines.context import open_project
from votesync_cli.global_options import GlobalOptions
from votesync_cli.views.top.screen import Nodes, TopApp
from votesync_cli.views.top.watch import ClusterControls

HERE = Path(__file__).resolve().parent
IMAGES = HERE / "images"
VOTESYNC = [sys.executable, "-m", "votesync_cli"]
WIDTH, HEIGHT = 90, 200
LINES = {
    "ana": ("Good morning", "paid 12.50", "Welcome back"),
    "ben": ("Who is first?", "ordered tea", "paid 3.20"),
    "eva": ("I am", "booked a room", "Good night"),
}
THEME = TerminalTheme(
    (24, 26, 32),
    (212, 215, 221),
    [
        (24, 26, 32),
        (226, 106, 127),
        (130, 190, 120),
        (229, 192, 103),
        (110, 160, 230),
        (214, 130, 220),
        (92, 200, 215),
        (212, 215, 221),
    ],
    [
        (110, 116, 128),
        (240, 130, 150),
        (150, 210, 140),
        (240, 205, 120),
        (130, 180, 245),
        (230, 150, 235),
        (120, 220, 235),
        (255, 255, 255),
    ],
)


class Screen:
    """What one command writes to a terminal of its own."""

    def __init__(self, *words: str, shows_progress: bool = False) -> None:
        main, terminal = pty.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", HEIGHT, WIDTH, 0, 0))
        progress = terminal if shows_progress else subprocess.DEVNULL
        self._process = subprocess.Popen([*VOTESYNC, *words], stdin=terminal, stdout=terminal, stderr=progress)
        os.close(terminal)
        self._written = bytearray()
        self._main = main
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        while True:
            try:
                part = os.read(self._main, 65536)
            except OSError:  # how a pseudo-terminal says that nobody holds its other end any more
                return
            if not part:
                return
            self._written += part

    def wait_for(self, text: str) -> None:
        """Wait until the command has written this text, or has ended."""
        while text.encode() not in self._written and self._reader.is_alive():
            time.sleep(0.02)

    def text(self, *, stop: bool = False) -> str:
        """All that it wrote, when it has ended."""
        if stop:
            self._process.send_signal(2)
        self._process.wait(timeout=300)
        self._reader.join()
        return self._written.decode().replace("\r\n", "\n")


def main() -> None:
    """Draw all pictures, or only the one that is named."""
    os.environ |= {"TERM": "xterm-256color", "PYTHONPATH": str(HERE.parent), "TTY_INTERACTIVE": "0"}
    os.environ.pop("NO_COLOR", None)
    drawings = {
        "start": draw_start,
        "tail": draw_tail,
        "top": draw_top,
        "your-node": draw_example_node,
        "live": draw_live_page,
        "local": draw_local_runs,
    }
    for name in sys.argv[1:] or drawings:
        drawings[name]()


@contextlib.contextmanager
def draw_terminal(name: str, title: str) -> Iterator[Console]:
    """Yield a terminal in an empty directory, which is then saved as a picture."""
    console = Console(record=True, width=WIDTH, file=io.StringIO())
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place):
        os.environ["COMPOSE_PROJECT_NAME"] = "votesync"
        try:
            yield console
        finally:
            quietly("down")
    save(name, console.export_svg(title=title, theme=THEME))


def send_round(number: int) -> None:
    """Let three clients send a line at once, each to another node."""
    with ThreadPoolExecutor() as pool:
        sends = [
            pool.submit(quietly, "send", "--session", session, "--node", str(2 * index), texts[number])
            for index, (session, texts) in enumerate(LINES.items())
        ]
    for send in sends:
        send.result()


def draw_start() -> None:
    """Draw the README's three commands. `tail` gets its Ctrl-C as soon as it has shown a round."""
    with draw_terminal("start", "three commands") as console:
        os.environ["COMPOSE_PROJECT_NAME"] = "readme-lab"  # on Docker, you may have a project `lab` of your own
        show(console, "votesync up --nodes 5", Screen("up", "--nodes", "5", shows_progress=True).text())
        tail = Screen("tail", shows_progress=True)
        tail.wait_for("of 5")
        show(console, "votesync tail", tail.text(stop=True))
        show(console, "votesync verify", Screen("verify", shows_progress=True).text())


def draw_tail() -> None:
    """Draw `tail` for a round before the leader is killed, one without it, and one after it is back."""
    with draw_terminal("tail", "five nodes vote; the leader is killed") as console:
        quietly("up", "--engine", "local", "--nodes", "5", "--clients", "0", "--round-window", "3000")
        leader = find_leader()
        send_round(0)
        tail = Screen("tail", "-n", "1")
        time.sleep(3)
        quietly("kill", leader)
        send_round(1)
        quietly("start", leader)
        send_round(2)
        time.sleep(1)
        show(
            console, f"votesync tail -n 1    # meanwhile: votesync kill {leader}; votesync start {leader}", tail.text(stop=True)
        )


def find_leader() -> str:
    """Return the id of the node that leads."""
    return next(str(row["node"]) for row in rows("status") if row["role"] == "leader")


def show(console: Console, command: str, written: str) -> None:
    """Add a command and its output to a picture."""
    console.print(Text(f"$ {command}", style="bold"))
    console.print(Text.from_ansi(written.rstrip()), end="\n\n")


def draw_local_runs() -> None:
    """Record two runs of local processes, and draw the timeline of one and the report of the other."""
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place):
        os.environ["COMPOSE_PROJECT_NAME"] = "votesync"
        try:
            record_failover()
            diagram()
            give_lecture()
            draw_report(Path(place))
        finally:
            quietly("down")


def draw_top() -> None:
    """Draw `top` for a cluster of local processes."""
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place):
        os.environ["COMPOSE_PROJECT_NAME"] = "votesync"
        try:
            asyncio.run(top())
        finally:
            quietly("down")


def save(name: str, svg: str) -> None:
    """Write a picture of a terminal in the reader's own monospace font, so that nothing is downloaded."""
    svg = re.sub(r"(@font-face \{.*?\}|<!--.*?-->)\s*", "", svg, flags=re.DOTALL)
    svg = svg.replace("Fira Code", "ui-monospace").replace(str(HERE.parent), "~")
    (IMAGES / f"{name}.svg").write_text(re.sub(r"[ \t]+$", "", svg, flags=re.MULTILINE), encoding="utf-8")


async def top() -> None:
    """`votesync top`, in which a key has just killed the leader."""
    quietly("up", "--engine", "local", "--nodes", "5", "--messages", "100000", "--rate", "4")
    global_options = GlobalOptions()
    with open_project(global_options) as (engine, project):
        app = TopApp(ClusterControls(global_options, engine, project, 0.5))
        app.ansi_theme_dark = THEME
        async with app.run_test(size=(100, 30), notifications=True) as pilot:
            while (board := app.snapshot) is None or board.leader is None or len(board.rounds) < 100:
                await pilot.pause(0.1)
            elected = [each for each in board.cluster_events if each.kind == "leader"]
            app.query_one(Nodes).move_cursor(row=board.leader)
            await pilot.press("ctrl+k")
            while not any(each.kind == "leader" and each not in elected for each in (app.snapshot or board).cluster_events):
                await pilot.pause(0.1)
            await pilot.pause()
            save("top", app.export_screenshot(title="votesync top"))


def record_failover() -> None:
    """Record a run in which the leader is killed and comes back."""
    quietly("up", "--engine", "local", "--nodes", "5")
    leader = find_leader()
    time.sleep(1.5)
    quietly("kill", leader)
    time.sleep(2)
    quietly("start", leader)
    time.sleep(2)
    quietly("wait")
    quietly("down")


def diagram() -> None:
    """The rounds around the first change of leader."""
    happened = [json.loads(line) for line in quietly("tail", "--run", "latest", "--json").splitlines()]
    rounds = [row for row in happened if row["event"] == "round"]
    later = [row["round"] for row in rounds if (row["term"] or 0) > 1]
    killed = str(rounds[0]["leader"])
    if not any(killed in row["messages"] for row in rounds if row["round"] in later):
        sys.exit("The leader was not back before all was written: this machine is busy. Try again.")
    first = min(later)
    chosen = f"{first - 2}..{first}"
    quietly("timeline", "--run", "latest", "--rounds", chosen, "--svg", str(IMAGES / "timeline.svg"))


def give_lecture() -> None:
    """Record a run with a delay, a loss, two partitions in a row, a killed leader and a removed node."""
    timeouts = ("--election-min", "1000", "--election-max", "2000")
    quietly("up", "--fresh", "--engine", "local", "--nodes", "5", "--messages", "100000", "--rate", "2", *timeouts)
    for command in (
        "fault delay all 50ms",
        "fault drop 1 20%",
        "fault partition leader",
        "fault partition 0,1/2,3/4",
        "fault heal",
        "kill leader",
        "start all",
        "up --nodes 4",
        "down",
    ):
        time.sleep(8)
        quietly(*command.split())


def find_browser() -> str | None:
    """Return the path of Chromium. Without one, say that a picture stays as it is."""
    program = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if program is None:
        print("No chromium is installed, so the picture of a page stays as it is.", file=sys.stderr)
    return program


def draw_report(place: Path) -> None:
    """Draw the top of the report's page."""
    if (program := find_browser()) is None:
        return
    quietly("report", "--run", "latest", "--html", str(place / "report.html"))
    with sync_playwright() as player:
        browser = player.chromium.launch(executable_path=program)
        page = browser.new_page(viewport={"width": 1000, "height": 965})
        page.goto((place / "report.html").as_uri())
        page.screenshot(path=IMAGES / "report.png")


@contextlib.contextmanager
def open_live_page(program: str, project: str, *up_options: str) -> Iterator[Page]:
    """Start a cluster of local processes in a directory of its own, and yield its page."""
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place), sync_playwright() as player:
        os.environ["COMPOSE_PROJECT_NAME"] = project
        quietly("up", "--engine", "local", *up_options)
        live = subprocess.Popen([*VOTESYNC, "--json", "live", "--no-open"], stdout=subprocess.PIPE, text=True)
        assert live.stdout is not None
        try:
            page = player.chromium.launch(executable_path=program).new_page(viewport={"width": 1280, "height": 720})
            page.set_default_timeout(90_000)
            page.goto(json.loads(live.stdout.readline())["url"])
            yield page
        finally:
            live.terminate()
            live.wait()
            quietly("down")


def draw_example_node() -> None:
    """Draw Ricart–Agrawala in `votesync live`, when a node leaves its critical section and answers those that waited."""
    node = f"python '{HERE.parent / 'examples/nodes/ricart_agrawala.py'}'"
    if (program := find_browser()) is None:
        return
    with open_live_page(program, "ricart_agrawala", "--nodes", "4", "--node", node) as page:
        page.wait_for_selector("#proof:not([hidden]):not(.open)")
        page.wait_for_function(
            """() => {
              const { player, run, animationOf } = votesync;
              for (const exchange of run.rounds.slice(4).filter(({ holds }) => holds.length === 4)) {
                const { arrows, holds: [first] } = animationOf(exchange);
                const answers = arrows.filter(({ from, startMs }) => from === first.node && startMs >= first.endMs);
                if (answers.length < 3 || answers[2].startMs > answers[0].startMs) continue;
                player.goTo(exchange, answers[0].startMs + 480);
                return true;
              }
            }""",
        )
        page.wait_for_function("() => !votesync.player.isFrameRequested")
        page.screenshot(path=IMAGES / "your-node.png")


def draw_live_page() -> None:
    """Draw the live page when the leader is cut off under a delay, and votes travel to a candidate on the other side."""
    if (program := find_browser()) is None:
        return
    timeouts = ("--election-min", "1000", "--election-max", "3000")  # so far apart that there is only one candidate
    with open_live_page(program, "votesync", "--nodes", "5", "--messages", "1000", "--rate", "0.3", *timeouts) as page:
        page.wait_for_function("() => votesync.run.rounds.length > 2")
        page.click("#watch")
        page.fill("#text", "Hello, class")
        page.press("#text", "Enter")
        page.wait_for_selector("#entries .mine")
        page.evaluate("window.since = votesync.run.end")
        quietly("fault", "delay", "all", "20ms", "--for", "90s")
        page.get_by_text("Split the cluster").click()
        page.wait_for_function("() => votesync.run.moments.some(({ kind, start }) => kind === 'election' && start > since)")
        page.wait_for_selector("#proof:not([hidden]):not(.open)")
        page.evaluate("""() => {
          const { player, run, animationOf } = votesync;
          const election = run.moments.find(({ kind, start }) => kind === "election" && start > since);
          player.goTo(election, animationOf(election).stages.at(-2));
          document.activeElement.blur();
        }""")
        page.mouse.move(0, 0)
        page.wait_for_function("() => !votesync.player.isFrameRequested")
        page.screenshot(path=IMAGES / "live.png")


def quietly(*words: str) -> str:
    """Run a command and return what it wrote."""
    return subprocess.run([*VOTESYNC, *words], capture_output=True, text=True, check=True).stdout


def rows(*words: str) -> list[dict[str, object]]:
    """What a command says as JSON Lines."""
    return [json.loads(line) for line in quietly(*words, "--json").splitlines()]


if __name__ == "__main__":
    main()
