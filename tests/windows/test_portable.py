"""What only POSIX has stays in the few places that cannot do without it, so that every command starts on Windows."""

import ast
import subprocess
import sys
from fnmatch import fnmatch

from tests.support.cli import ROOT

MODULES = {"fcntl", "grp", "pty", "pwd", "resource", "syslog", "termios", "tty"}
NAMES = {  # what these modules have on POSIX only
    "os": """O_CLOEXEC O_DIRECTORY O_NOFOLLOW O_NONBLOCK SEEK_DATA SEEK_HOLE WNOHANG chown fchown fork getegid geteuid getgid
        getuid killpg mkfifo nice openpty posix_fallocate pread pwrite setsid sysconf waitid""",
    "signal": "SIGALRM SIGCONT SIGHUP SIGKILL SIGSTOP SIGUSR1 SIGWINCH pthread_sigmask setitimer sigwait",
    "socket": "AF_UNIX",
}
# Nodes run in containers or as processes of the local engine, and `demo` and `grade` use more where they can.
CORNERS = [
    "node_runtime/platform.py",
    "votesync_cli/support/system.py",
    "node_runtime/[bdlns]*.py",
    "node_runtime/disk/storage.py",
    "node_runtime/net/*",
    "votesync/stop_signals.py",  # checks the platform itself
    "votesync_cli/operations/sending/stop_signals.py",  # checks the platform itself
    "votesync_cli/cluster/engines/local/*",
    "votesync_cli/chaos/slow/lease_holder.py",  # runs only on Linux, or in a container
    "votesync_cli/chaos/slow/tracer_program.py",  # runs only in a container
    "votesync_cli/demo/process.py",
    "votesync_cli/demo/player.py",
    "votesync_cli/grading/grade/trial_cluster.py",
]

WITHOUT_POSIX = """
import importlib, os, pkgutil, signal, socket, sys
import votesync_cli

def import_all():
    for module in pkgutil.walk_packages(votesync_cli.__path__, "votesync_cli."):
        importlib.import_module(module.name)

import_all()  # other packages, which look for themselves what there is
for name in [name for name in sys.modules if name.partition(".")[0] in {"votesync_cli", "votesync", "node_runtime"}]:
    del sys.modules[name]
modules, names = eval(sys.argv[1])
sys.modules.update(dict.fromkeys(modules))
for place, gone in names.items():
    for name in gone.split():
        if hasattr(sys.modules[place], name):
            delattr(sys.modules[place], name)

import votesync_cli
import_all()
from votesync_cli.commands.app import COMMANDS, app
for command in COMMANDS:
    try:
        app([command, "--help"], prog_name="votesync")
    except SystemExit as ended:
        assert ended.code == 0, (command, ended.code)
print(len(COMMANDS), "commands")
"""


def uses(tree):
    """What a module uses of the above, wherever in it."""
    for node in ast.walk(tree):
        match node:
            case ast.Import(names=names):
                yield from (alias.name for alias in names if alias.name in MODULES)
            case ast.Attribute(value=ast.Name(id=place), attr=name) if name in NAMES.get(place, "").split():
                yield f"{place}.{name}"


def test_only_a_few_places_use_what_only_posix_has():
    packages = ("node_runtime", "votesync", "votesync_cli")
    files = [path.relative_to(ROOT) for package in packages for path in (ROOT / package).rglob("*.py")]
    others = [path for path in files if not any(fnmatch(path.as_posix(), corner) for corner in CORNERS)]
    misplaced = [f"{path}: {use}" for path in others for use in uses(ast.parse((ROOT / path).read_text("utf-8")))]
    assert not misplaced, "ask node_runtime.platform instead:\n" + "\n".join(misplaced)


def test_every_module_is_imported_and_every_command_explains_itself_without_posix():
    done = subprocess.run(
        [sys.executable, "-c", WITHOUT_POSIX, repr((MODULES, NAMES))], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr[-2000:]
    assert "commands" in done.stdout.splitlines()[-1]
