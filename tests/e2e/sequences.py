"""An operator who runs commands on a real cluster, copies, moves, restores and deletes its files, and checks the laws.

The operator knows only what a user knows: the files, and what the commands print.
"""

import contextlib
import itertools
import json
import os
import re
import secrets
import shutil
import sys
import urllib.request
from pathlib import Path
from unittest import mock

import votesync as library
from tests.support.cli import ROOT, votesync
from tests.support.waiting import LIMIT, until
from votesync_cli.output.progress import redirect_progress
from votesync_cli.support import system

COMMAND = re.compile(r"`votesync ((?:up|recover|replace|stop|fault heal)\b[^`]*)`")
MESSAGE = re.compile(rb"m-[0-9a-f]{8}")
MAX_COMMANDS = 3
SIZE = ("--nodes", "3", "--clients", "0")
SETUPS = {"shared": (), "copies": ("--copies",), "tls": ("--tls",), "compacted": ("--copies", "--keep", "recent")}
CUSTOM_NODE = ("--node", f"python {ROOT / 'examples/nodes/ricart_agrawala.py'}")
JOURNALS = [f".votesync/data/cluster_sync_{number}" for number in (1, 2, 3)]
PARTS = {
    "compose file": ["compose.yml"],
    "state": [".votesync"],
    "compose file and state": ["compose.yml", ".votesync"],
    "journals": [".votesync/data"],
    "one journal": JOURNALS[:1],
    "two journals": JOURNALS[:2],
    "shared data": ["shared_data"],
    "files": ["shared_data/output.txt", *(f"shared_data/node_{node}/output.txt" for node in range(4))],
    "markers": ["shared_data/.votesync"],
    "identity": [".votesync/cluster-id"],
}
LINKABLE = ["shared_data", ".votesync", ".votesync/data", JOURNALS[0]]
SMALL_FILES = {"environment": {"CHECKPOINT_BYTES": "32768", "SEGMENT_BYTES": "65536"}}


def advised_commands(output):
    """Return the commands that an output suggests for continuing with the data. `recover` is the last resort."""
    text = " ".join(output.split()).partition("To start over")[0]
    commands = [
        re.sub(r" --engine \w+", "", command).split()
        for command in dict.fromkeys(COMMAND.findall(text))
        if "--fresh" not in command
    ]
    if any(words[0] in {"replace", "fault"} or "--yes" in words for words in commands):
        return [words for words in commands if words != ["recover"]]
    return commands


def read_files(directory, *patterns):
    """Return the content of the files that match, by path."""
    return {path: path.read_bytes() for pattern in patterns for path in directory.glob(pattern) if path.is_file()}


def read_tree(directory):
    """Return the content of all files that a directory leads to, also through links."""
    paths = [Path(top, name) for top, _, names in os.walk(directory, followlinks=True) for name in names]
    return {path: path.read_bytes() for path in paths if path.is_file()}


def find_messages(contents):
    return {message.decode() for data in contents for message in MESSAGE.findall(data)}


def copy(source, target, **options):
    """Copy as `cp -RLp` does, unless the options of `copytree` say otherwise."""
    if source.is_dir():
        shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock"), **options)
    elif source.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, target)


def delete(path):
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)


class Operator:
    """One project of three nodes, its backups, and what it has acknowledged."""

    def __init__(self, root, engine, setup, **variables):
        self.root = root
        self.engine = engine
        self.setup = setup
        self.variables = variables
        self.directory = self._new_place(f"sequence{secrets.token_hex(3)}")
        self.transcript = ""
        self.backups = []
        self.untouched = {}  # other directories, and their files
        self.snapshots = {}  # copies that may share files with the project, and their own files
        self.was_moved = False
        self.acknowledged = set()
        self.owed = set()  # acknowledged messages that the operator has not removed from the project
        self.has_other_history = False  # whether files from different times may contradict each other
        self.identity = None  # None once the operator has removed it

    def begin(self):
        """Start the cluster, and leave one backup that lacks a message."""
        self.directory.mkdir()
        services = {f"cluster_sync_{number}": SMALL_FILES for number in (1, 2, 3)}
        (self.directory / "compose.override.yml").write_text(json.dumps({"services": services}))
        assert self.run("up", *SIZE, *SETUPS[self.setup]).returncode == 0, self.transcript
        self.identity = self._access()["cluster_id"]
        self._wait_and_write()
        self.back_up()
        if self.setup == "compacted":
            self._wait_and_write(40, padding=4000)
            until(lambda: len({path.parent for path in self.directory.glob(".votesync/data/*/*/*.base")}) == 3, "compaction")
        self._wait_and_write()

    def end(self):
        if self.directory.exists():
            self.run("down", "--no-keep")

    # --- commands ---

    def run(self, *words, directory=None):
        timeout = ("--timeout", str(LIMIT)) if words[0] in {"up", "replace"} else ()
        done = votesync(directory or self.directory, *words, *timeout, "--engine", self.engine, code=None, **self.variables)
        self.transcript += f"$ votesync {' '.join(words)} -> {done.returncode}\n{done.stdout[-2000:]}{done.stderr}"
        assert "internal error" not in done.stderr, self.transcript
        return done

    def command(self, line):
        words = line.split()
        if words[0] == "up" and not (self.directory / "compose.yml").exists():
            words[1:1] = SIZE
        return self.run(*words)

    def interrupt(self, line, moment):
        """Press Ctrl-C at the `moment`th time that a command prints a line or syncs a file, or when it prints that text."""
        events = itertools.count(1)
        sync_path = system.sync_path

        def count(text=""):
            if next(events) == moment or text == moment:
                raise KeyboardInterrupt

        def print_line(text):
            sys.stderr.write(f"{text}\n")
            count(text)

        def sync(path):
            sync_path(path)
            count(str(path).rpartition(".votesync/")[2] if (path / "plan.json").exists() else "")

        before = self._status()
        with redirect_progress(print_line), mock.patch.object(system, "sync_path", sync):
            done = self.command(line)
        if "were rolled back" in done.stderr and before:
            assert self._status().keys() == before.keys(), self.transcript

    def write(self):
        """Append a message if `status` says that all is well."""
        status = self.run("status")
        if status.returncode == 0 and not advised_commands(status.stdout):
            self._append(1, 0)

    def _wait_and_write(self, count=1, padding=0):
        until(lambda: all(self._status().values()), f"all nodes are healthy after:\n{self.transcript}")
        self._append(count, padding)

    def _append(self, count, padding):
        self._check_file()
        self.has_other_history |= not self.acknowledged <= self._read_file()
        with library.open(self.directory, timeout=LIMIT) as log:
            for _ in range(count):
                text = f"m-{secrets.token_hex(4)}"
                log.append(text + "x" * padding)
                self.acknowledged.add(text)
                self.owed.add(text)

    def reboot(self):
        self.run("kill", "all")

    def try_custom_node(self):
        """Switch to a correct node of one's own. Either `up` refuses, or `verify` does not blame the node."""
        self.run("down")
        if self.run("up", *CUSTOM_NODE, "--no-tls", "--keep", "all", "--clients", "1", "--messages", "2").returncode == 0:
            self.run("wait")
            assert self.run("verify").returncode == 0, self.transcript
            self.run("down")
            self.run("generate", *SIZE)

    def remove_from_subdirectory(self):
        (self.directory / "scratch").mkdir(exist_ok=True)
        done = self.run("down", directory=self.directory / "scratch")
        assert "nothing to remove" in done.stdout or str(self.directory) in done.stderr, self.transcript

    # --- directories ---

    def back_up(self):
        """Copy the project while its nodes are paused. The copy has the same name."""
        backup = self._new_place(self.directory.name)
        self.run("pause", "all")
        copy(self.directory, backup)
        self.run("unpause", "all")
        self.backups.append(backup)
        self._protect(backup)

    def try_backup(self, number):
        """Start a backup where it is, under another name, and remove its cluster again. The project must not notice."""
        backup = self.backups[number % len(self.backups)]
        before = self._processes()
        self.run("up", "-p", f"{backup.name}-copy", "--no-wait", directory=backup)
        access = self.run("access", "-p", f"{backup.name}-copy", directory=backup)
        self.run("down", "-p", f"{backup.name}-copy", "--no-keep", directory=backup)
        if access.returncode == 0 and self.identity and not self.untouched.keys() - {*self.backups}:
            assert json.loads(access.stdout)["cluster_id"] != self.identity, self.transcript
        else:
            self.identity = None  # the project has left the directory that the backup knows, so the backup may be its heir
        assert self._processes() == before, self.transcript
        self._protect(backup)

    def link(self, part):
        """Move a part of the project to another place, and leave an absolute link."""
        self.run("stop", "all")
        path = self.directory / part
        if path.exists() and not path.is_symlink():
            path.symlink_to(path.rename(self._new_place("disk")))
            self._note(f"linked {part}")

    def use_shallow_copy(self, flags, line):
        """Copy the stopped project with `cp -a` or `cp -al`, and run a command in the copy. The project must not change."""
        if self.was_moved and not self.follow_advice():  # nothing says where a moved project is until it has started
            return
        self.run("stop", "all")
        other = self._new_place(self.directory.name)
        copy(self.directory, other, symlinks=True, copy_function=os.link if flags == "-al" else shutil.copy2)
        self.transcript += f"# cp {flags}, and in the copy:\n"
        before = read_tree(self.directory)
        self.run(*line.split(), "-p", f"{other.name}-copy", directory=other)
        if self.run("status", "-p", f"{other.name}-copy", directory=other).returncode == 0:
            self.run("send", "from the copy", "-p", f"{other.name}-copy", directory=other)
        self.run("down", "-p", f"{other.name}-copy", "--no-keep", directory=other)
        assert read_tree(self.directory) == before, f"the copy has changed {self.directory}:\n{self.transcript}"
        self.transcript += "# back in the project\n"
        self.snapshots[other] = read_files(other, "**/*")

    def move(self, rename):
        self.was_moved = True
        if rename:
            self.run("down")  # the services belong to the old name
        self.run("stop", "all")
        old = self.directory
        self.directory = old.rename(self._new_place(f"{old.name}x" if rename else old.name))
        self._protect(old)
        self._note("moved the project")

    def restore(self, part, number):
        """Replace a part of the project, or all of it, with that of a backup."""
        self.run("stop", "all")
        backup = self.backups[number % len(self.backups)]
        for name in PARTS.get(part, ["."]):
            delete(self.directory / name)
            copy(backup / name, self.directory / name)
        self._note(f"restored {part} from backup {number % len(self.backups)}")

    def delete(self, part):
        self.run("stop", "all")
        for name in PARTS[part]:
            delete(self.directory / name)
        self._note(f"deleted {part}")

    def _new_place(self, name):
        parent = self.root / secrets.token_hex(4)
        parent.mkdir()
        return parent / name

    def _protect(self, directory):
        self.untouched[directory] = read_files(directory, "**/*")

    def _note(self, action):
        """Record an action of the operator, which may have removed messages from the project, or brought some back."""
        self.transcript += f"# {action}\n"
        files = read_files(self.directory, "shared_data/**/output.txt", ".votesync/data/*/journal/*")
        self.owed = self.acknowledged & find_messages(files.values())
        self.has_other_history |= "recover --yes" in self.transcript and action.startswith("restored")
        if not (self.directory / ".votesync/cluster-id").exists():
            self.identity = None

    # --- the laws ---

    def follow_advice(self):
        """Run `up`, and then what the output says. Return False if it asks for a backup."""
        pending = [["up"]]
        changes = -1  # the first `up` was nobody's advice
        while pending:
            words = pending.pop(0)
            changes += words != ["recover"]  # without --yes, it only shows what would happen
            assert changes <= MAX_COMMANDS, f"the advice does not end:\n{self.transcript}"
            done = self.command(" ".join(words))
            if "now in use by another program" in done.stderr:  # another test has taken the port of a stopped node
                self.run("down")
                done = self.command(" ".join(words))
            if done.returncode == 0 and (pending or words[0] != "recover"):
                continue
            pending = advised_commands(done.stdout if done.returncode == 0 else done.stderr.rpartition("votesync: ")[2])
            if not pending:
                assert "backup" in done.stderr, f"there is no advice:\n{self.transcript}"
                assert self.setup == "compacted" or not self.owed, f"no backup is needed:\n{self.transcript}"
                return False
        return True

    def check_laws(self):
        if self.follow_advice():
            self._wait_and_write()
            self._check_file()
            self._check_reports()
        else:
            assert self.run("status").returncode != 0, self.transcript
        for directory, files in (self.untouched | self.snapshots).items():
            assert read_files(directory, "**/*") == files, f"{directory} has changed:\n{self.transcript}"

    def _check_file(self):
        """Every message that was left in the project is in the file. One of another history may be in a file that was named."""
        missing = self.owed - self._read_file()
        if self.has_other_history or "are kept in" in self.transcript:
            kept = read_files(self.directory, "shared_data/**/output*.txt", ".votesync/old-*/*/journal/*")
            names = {path: path.name if path.suffix == ".txt" else path.parents[2].name for path in kept}
            missing -= find_messages(data for path, data in kept.items() if names[path] in self.transcript)
        assert not missing, f"{len(missing)} of {len(self.owed)} acknowledged messages are gone:\n{self.transcript}"

    def _check_reports(self):
        access = self._access()
        assert self.identity in {None, access["cluster_id"]}, f"the identity has changed:\n{self.transcript}"
        if access["authority"] is None:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            for address in access["nodes"].values():
                with opener.open(f"http://{address}/health", timeout=LIMIT) as answer:
                    assert answer.status == 200
        if self.acknowledged <= self._read_file():
            assert self.run("verify").returncode == 0, self.transcript

    def _read_file(self):
        return find_messages([self._query("file", "--messages").encode()])

    def _status(self):
        """Return whether each node is healthy, by id."""
        rows = map(json.loads, self._query("status", "--json").splitlines())
        return {row["node"]: row.get("healthy", False) for row in rows}

    def _processes(self):
        return {(row["service"], row.get("pid")) for row in map(json.loads, self._query("ps", "--json").splitlines())}

    def _access(self):
        return json.loads(self._query("access"))

    def _query(self, *words):
        return votesync(self.directory, *words, "--engine", self.engine, code=None, **self.variables).stdout


@contextlib.contextmanager
def operate(root, engine, setup, **variables):
    """Yield an operator with a running cluster. Check the laws after the block, and remove the cluster."""
    operator = Operator(root, engine, setup, **variables)
    try:
        operator.begin()
        yield operator
        operator.check_laws()
    finally:
        operator.end()
