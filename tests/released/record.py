"""`python -m tests.released.record COMMIT`: records what a release stores, accepts and answers, in tests/released/COMMIT.

It runs the code of that commit on the local engine. When a release adds a command or a format, add a step here first.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from tests.released.replay import HERE, fields
from tests.released.versions import ROOT

FREQUENT_CHECKPOINTS = {"CHECKPOINT_BYTES": "2048"}  # so that a short run is compacted
WRITE_AS_JOB = """
import votesync
with votesync.open(".", session="job", timeout=120) as log:
    for number in range(60):
        log.append(f"paid {number}: Olá, 世界")
"""
GIVE_UP = """
import os, time
while not os.path.exists({!r}):
    time.sleep(0.05)
raise SystemExit("This client gives up.")
"""


class Version:
    """Runs the commands of one version in the projects below `root`, and keeps their exit codes and JSON fields."""

    def __init__(self, code, root):
        self.code = code
        self.root = root
        self.project = root
        self.cases = []

    def enter(self, name):
        self.project = self.root / name
        self.project.mkdir()

    def run_python(self, *words):
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("VOTESYNC_", "COMPOSE_"))}
        environment["PYTHONPATH"] = str(self.code)
        command = [sys.executable, "-P", *words]  # without -P, a standalone project's `node_runtime` would be imported
        return subprocess.run(command, cwd=self.project, env=environment, capture_output=True, text=True, check=False)

    def read_output(self, *words):
        done = self.run_python(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def run(self, line, codes=(0,)):
        """Run `votesync LINE`, and return its JSON rows."""
        words = shlex.split(line)
        done = self.run_python("-m", "votesync_cli", *words)
        assert done.returncode in codes, f"votesync {line} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        case = {"in": self.project.name, "args": words, "exit": done.returncode}
        rows = []
        if "--json" in words:
            rows = [json.loads(row) for row in done.stdout.splitlines()]
            case["fields"] = fields(rows)
        self.cases.append(case)
        return rows

    def run_each(self, lines):
        for line in lines.strip().splitlines():
            self.run(line)

    def pack_project(self):
        """Archive the project as it is, without the processes of the local engine and the code of the node image."""

        def keep(member):
            return None if member.name.endswith((".votesync/local", "image/node_runtime")) else member

        with tarfile.open(self.root / f"{self.project.name}.tar.gz", "w:gz") as tar:
            tar.add(self.project, self.project.name, filter=keep)

    def remove_clusters(self):
        for compose_file in self.root.glob("*/compose.yml"):
            self.project = compose_file.parent
            self.run_python("-m", "votesync_cli", "down", "--no-keep")


def play_compacted(version):
    """A cluster with copies and compacted journals, whose nodes are all killed at once."""
    version.enter("compacted")
    services = {f"cluster_sync_{number}": {"environment": FREQUENT_CHECKPOINTS} for number in (1, 2, 3)}
    (version.project / "compose.override.yml").write_text(json.dumps({"services": services}), "utf-8")
    version.run("up --engine local --nodes 3 --clients 2 --messages 60 --copies --keep recent --json")
    version.run("wait --timeout 90 --json")
    version.read_output("-c", WRITE_AS_JOB)
    version.run_each("""
        status --json
        ps --json
        file --messages --json
        file --messages --session job
        file --messages --after 0 --json
        send --encoding utf-8 text
        verify --json
        verify --strict
        explain 1 --json
        timeline --json
        report --json
        tail --no-follow -n all --json
        tail --no-follow --dense
        top --once --json
        who --json
        access --json
        up --dry-run --keep all
        runs keep --json
        runs show --json
        runs --json
        runs pack -o ../compacted-run.tar.gz --json
        kill all --json
    """)
    version.pack_project()
    version.run("down --json")
    version.run("verify --run ../compacted-run.tar.gz --json")


def play_defaults(version):
    """A cluster with default settings that has had faults and is removed with `down`."""
    version.enter("defaults")
    version.run_each("""
        up --engine local --nodes 3 --faults --json
        send one two --json
        fault delay 1 5ms --for 1s --json
        fault list --json
        fault hold --json
        fault timeout leader --json
        fault heal --json
        send three --json
        kill leader --json
        start all --json
    """)
    version.run("chaos --for 3s --seed 7 --json", codes=(0, 3))  # so short a run may show too little
    version.run_each("""
        status --json
        tail --no-follow -n all --json
        timeline --json
        timeline --html ../a.html
        report --json
        verify --json
        verify --self-test --json
        doctor --json
        down --json
        runs show --json
        explain 1 --json
        runs pack -o ../defaults-run.tar.gz
    """)
    version.pack_project()


def play_recovered(version):
    """A cluster that has lost two of its three journals, was recovered, and has written more since."""
    version.enter("recovered")
    version.run("up --engine local --nodes 3 --clients 2 --messages 20 --json")
    version.run("wait --timeout 90 --json")
    version.run("down --json")
    for number in 1, 2:
        shutil.rmtree(version.project / f".votesync/data/cluster_sync_{number}")
    version.run_each("""
        recover --json
        recover --yes --json
        up --engine local --json
        send 'after the recovery' --json
        wait --timeout 90 --json
        status --json
        verify --json
        down --json
        runs pack -o ../recovered-run.tar.gz --json
    """)
    version.pack_project()


def play_secured(version):
    """A cluster with TLS and an access file. One of its copies was edited and repaired. It is backed up and restored."""
    version.enter("secured")
    version.run("up -d --engine local --nodes 3 --clients 2 --messages 5 --tls --copies --json")
    version.run("wait --timeout 90 --json")
    access = version.read_output("-m", "votesync_cli", "access", "--host", "127.0.0.1")
    (version.project / "access.json").write_text(access, "utf-8")
    version.run("stop 0 --json")
    with (version.project / "shared_data/node_0/output.txt").open("a", encoding="utf-8") as file:
        file.write("a line that no client sent\n")
    version.run("verify shared_data/node_0/output.txt --json", codes=(1,))
    version.run_each("""
        start 0 --json
        send --node 0 --no-failover 'after the repair' --json
        wait --timeout 90 --json
        status --json
        verify --json
        down --json
    """)
    version.pack_project()
    version.run("backup ../backup.tar.gz --json")
    version.enter("restored")
    version.run_each("""
        restore ../backup.tar.gz --dry-run --json
        restore ../backup.tar.gz --json
    """)


def play_foreign(version):
    """A cluster of custom nodes."""
    version.enter("foreign")
    shutil.copy(version.code / "examples/nodes/token_ring.py", version.project)
    version.run_each("""
        up --engine local --node 'python token_ring.py' --nodes 3 --messages 6 --rate 30 --json
        wait --timeout 90
        status --json
        verify --json
        down --json
    """)
    version.pack_project()
    version.run_each("""
        grade --engine local --only calm --json python token_ring.py
        compare --engine local --nodes 3 --messages 5 --scenario all-at-once token_ring.py --json
        demo --json
        generate --force --json
    """)


def play_text_logs(version):
    """A cluster that prints sentences and keeps its vote logs in files. It has had two runs, and overlapping faults."""
    version.enter("text-logs")
    version.run_each("""
        up --engine local --nodes 3 --messages 5 --logs text --faults --json
        wait --timeout 90 --json
        down --json
        up --engine local --json
        wait --timeout 90 --json
        fault delay 1 5ms --json
        fault delay 2 20ms --for 1s --json
        send 'with two delays' --json
        fault heal --json
        tail --no-follow -n all --event leader --json
        verify --json
        down --json
        runs --json
        runs pack -o ../text-logs-run.tar.gz --json
    """)
    version.pack_project()


def play_standalone(version):
    """A project with its own source, in which a fault was replaced by another one of its kind."""
    version.enter("standalone")
    version.run_each("""
        generate --standalone --nodes 3 --clients 2 --messages 5 --faults --json
        up --build --engine local --json
        wait --timeout 90 --json
        fault partition 0/1,2 --json
        fault partition 0,1/2 --json
        fault heal --json
        send --node leader 'through the leader' --json
        tail --no-follow -n all --json
        verify --json
        down --json
        runs pack -o ../standalone-run.tar.gz --json
    """)
    version.pack_project()


def play_hand_written(version):
    """A compose file that was written by hand, with nodes of the user's own."""
    version.enter("hand-written")
    shutil.copytree(version.code / "examples/assignment", version.project, dirs_exist_ok=True)
    version.run_each("""
        up --engine local --dry-run --json
        up --engine local --json
        send one two --json
        send --node 3 three --json
        wait --timeout 600 --json
        tail --no-follow --event round --json
        ps --json
        status --json
        who --json
        tail --no-follow -n all --json
        verify --json
        report --json
        down --json
        runs pack -o ../hand-written-run.tar.gz --json
    """)
    version.pack_project()


def play_failed_client(version):
    """A hand-written project whose clients fail. Its run holds their exit codes and what they have printed."""
    version.enter("failed-client")
    shutil.copytree(version.code / "examples/assignment", version.project, dirs_exist_ok=True)
    signal_file = version.root / "give-up"  # a client that failed at once would fail `up`
    (version.project / "client.py").write_text(GIVE_UP.format(str(signal_file)), "utf-8")
    version.run("up --engine local --json")
    signal_file.touch()
    version.run("wait --timeout 90 --json", codes=(1,))
    version.run("send one --json")
    version.run("verify --json", codes=(0, 1))  # up to 0.19.0, a crash left the exit code at 0
    version.run_each("""
        down --json
        runs show --json
        runs pack -o ../failed-client-run.tar.gz --json
    """)


PLAYS = (
    play_compacted,
    play_defaults,
    play_recovered,
    play_secured,
    play_foreign,
    play_text_logs,
    play_standalone,
    play_hand_written,
    play_failed_client,
)


def write_rows(path, rows):
    """Write a JSON array with one row on each line."""
    lines = (json.dumps(row, separators=(",", ":")) for row in rows)
    path.write_text("[\n" + ",\n".join(lines) + "\n]\n", "utf-8")


def record_release(commit, scratch):
    """Return a directory in `scratch` with the recorded files of a commit."""
    code = scratch / "code"
    result = scratch / "result"
    subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, code], check=True)
    subprocess.run(["git", "checkout", "--quiet", "--detach", commit], cwd=code, check=True)
    result.mkdir()
    version = Version(code, scratch)
    try:
        for play in PLAYS:
            play(version)
    finally:
        version.remove_clusters()
    write_rows(result / "cli-cases.json", version.cases)
    offered = str(HERE / "offered.py")
    (result / "python-names.json").write_text(version.read_output(offered, "python"), "utf-8")
    (result / "cli-options.json").write_text(version.read_output(offered, "options"), "utf-8")
    for archive in scratch.glob("*.tar.gz"):
        shutil.copy(archive, result)
    return result


def main(arguments):
    if len(arguments) != 1:
        sys.exit(__doc__)
    commit = subprocess.check_output(["git", "rev-parse", "--short=7", arguments[0]], cwd=ROOT, text=True).strip()
    target = HERE / commit
    if target.exists():
        sys.exit(f"{target} exists. The files of a release are never recorded again.")
    with tempfile.TemporaryDirectory() as scratch:
        shutil.copytree(record_release(commit, Path(scratch)), target)
    print(f"Recorded {commit} in {target.relative_to(ROOT)}. CONTRIBUTING.md has the next steps.")


if __name__ == "__main__":
    main(sys.argv[1:])
