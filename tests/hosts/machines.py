"""Several hosts on this machine, made by `hosts.sh`, and `votesync` on the operator's."""

import contextlib
import ctypes
import os
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.conftest import unavailable
from tests.support.cli import votesync
from tests.support.waiting import until

SCRIPT = Path(__file__).with_name("hosts.sh")
_CLONE_NEWNET = 0x40000000


def require_hosts():
    """Skip the test if this machine cannot make hosts."""
    for program in ("dockerd", "docker", "ip", "nsenter"):
        if shutil.which(program) is None:
            unavailable(f"{program} is not installed")
    if os.geteuid() != 0:
        unavailable("only root can make hosts")


class Machines:
    """A set of hosts, 1 to `count`; `name` keeps it apart from other sets. `variables` are for `hosts.sh`."""

    def __init__(self, name, count, **variables):
        self.name = name
        self.count = count
        self._environment = os.environ | {"HOSTS_NAME": name, **variables}

    def run(self, *words):
        """Run `hosts.sh`."""
        done = subprocess.run(["bash", SCRIPT, *map(str, words)], env=self._environment, capture_output=True, text=True)
        assert done.returncode == 0, f"hosts.sh {words}: {done.stdout}{done.stderr}"
        return done.stdout

    def engine(self, host):
        """The address of a host's Docker Engine."""
        return f"unix:///var/lib/hosts-{self.name}/{host}/docker.sock"

    def docker(self, host, *words):
        """Run the docker command on a host's engine."""
        done = subprocess.run(["docker", "-H", self.engine(host), *words], capture_output=True, text=True)
        assert done.returncode == 0, f"docker {words} on host {host}: {done.stderr}"
        return done.stdout

    def load(self, image):
        """Give an image of this machine to all hosts, as a user without a registry does."""
        saved = f"/var/lib/hosts-{self.name}/image.tar"
        subprocess.run(["docker", "save", "--output", saved, image], check=True)
        with ThreadPoolExecutor(self.count) as pool:
            list(pool.map(lambda host: self.docker(host, "load", "--quiet", "--input", saved), range(1, self.count + 1)))
        os.unlink(saved)

    def join(self):
        """Make one swarm of them, all managers."""
        self.docker(1, "swarm", "init", "--advertise-addr", "10.77.0.1")
        self.join_to(1, range(2, self.count + 1))

    def join_to(self, manager, hosts):
        """Make these hosts managers of the swarm of another one."""
        token = self.docker(manager, "swarm", "join-token", "--quiet", "manager").strip()
        for host in hosts:
            join = "swarm", "join", "--token", token, f"10.77.0.{manager}:2377"
            subprocess.run(["docker", "-H", self.engine(host), *join], capture_output=True)  # it may give up waiting
            until(lambda: self._has_joined(host), f"host {host} is in the swarm")  # noqa: B023 — awaited in its own turn

    def _has_joined(self, host):
        state = self.docker(host, "info", "--format", "{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}")
        return state.split() == ["active", "true"]

    def demote(self, hosts):
        """Make these managers workers. Docker refuses one while the one before it is still leaving the managers."""
        for host in hosts:
            demote = ["docker", "-H", self.engine(1), "node", "demote", f"hosts-{self.name}-{host}"]
            until(lambda: subprocess.run(demote, capture_output=True).returncode == 0, f"host {host} is a worker")  # noqa: B023

    def votesync(self, directory, *words, manager=1, code=0):
        """Run a command on the operator's machine, which talks to the engine of one `manager`."""
        with self.as_operator():
            return votesync(directory, *words, code=code, DOCKER_HOST=self.engine(manager), VOTESYNC_SWARM_HEARTBEAT="120")

    @contextlib.contextmanager
    def as_operator(self):
        """Let this thread, and the threads that it starts, be on the operator's network."""
        with open("/proc/thread-self/ns/net") as here, open(f"/run/netns/hosts-{self.name}-0") as there:
            _enter(there.fileno())
            try:
                yield
            finally:
                _enter(here.fileno())


def _enter(namespace):
    if ctypes.CDLL(None, use_errno=True).setns(namespace, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), f"setns in {threading.current_thread().name}")
