"""Projects, services and files for tables of decisions. No compose file is parsed, so a row takes milliseconds."""

import contextlib
import os
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from node_runtime import platform
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.services import BUILT_IN, ComposeProject, Mount, Service

DATA = ".votesync/data"
MARKERS = "shared_data/.votesync/lab"
FILE = "shared_data/output.txt"
NOBODY = 65534


def sketch_project(directory, nodes=2, kind=BUILT_IN, *, clients=0, copies=False, **fields):
    """Return the project `lab`, with the names and the mounts that `generate` gives its services."""
    peers = ",".join(f"{node}=cluster_sync_{node + 1}:6000" for node in range(nodes))

    def sketch_service(name, role, number):
        variables = {"ID": str(number), "CLUSTER": "lab", "PEERS": peers, "PORT": "5000", "CLUSTER_PORT": "6000"}
        variables |= {"FILE": "copies", "SHARED_DIR": f"/shared/node_{number}"} if copies else {}
        mounts = Mount(directory / "shared_data", "/shared"), Mount(directory / DATA / name, "/data")
        traits = {"runs_votesync": kind.is_built_in or role == "links", "has_assumed_role": kind.has_assumed_roles}
        return Service(name, role, number, "image", (), variables, volumes=mounts, **traits)

    services = [sketch_service("links", "links", 0)] if kind.has_links else []
    services += [sketch_service(f"cluster_sync_{node + 1}", "node", node) for node in range(nodes)]
    services += [sketch_service(f"client_{client + 1}", "client", client) for client in range(clients)]
    return ComposeProject("lab", directory, directory / "compose.yml", tuple(services), kind, **fields)


def change_service(project, index, **fields):
    """Return the project with other fields in one of its services."""
    services = list(project.services)
    services[index] = replace(services[index], **fields)
    return replace(project, services=tuple(services))


def node_state(number, state="running", **fields):
    return ServiceState(f"cluster_sync_{number + 1}", "node", number, state, **fields)


def client_state(number, state="running", **fields):
    return ServiceState(f"client_{number + 1}", "client", number, state, **fields)


def make_files(directory, *entries):
    """Make a file for each `name` or `name=content`, a directory for each `name/`, and a link for each `name>target`."""
    for entry in entries:
        name, has_content, content = entry.partition("=")
        name, _, target = name.partition(">")
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if target:
            path.symlink_to(directory / target)
        elif name.endswith("/"):
            path.mkdir(exist_ok=True)
        else:
            path.write_bytes((content if has_content else "data").encode())


def name_paths(directory, paths):
    return [Path(path).relative_to(directory).as_posix() for path in paths]


def list_files(directory):
    """Return the names of the files below a directory, without following links to directories."""
    return set(name_paths(directory, (Path(top, name) for top, _, names in os.walk(directory) for name in names)))


@contextlib.contextmanager
def lock_data_dir(directory):
    """Hold the lock of a data directory, as a running node does."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("wb") as lock:
        assert platform.try_lock(lock.fileno())
        yield


@contextlib.contextmanager
def become_ordinary_user(*entries, of_root=(), mode=0o755):
    """Yield a directory with these entries of `make_files`, as a user who owns all of them but those `of_root`."""
    if not hasattr(os, "setresuid") or os.geteuid() != 0:
        pytest.skip("only root can make files of two users")
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        make_files(directory, *entries)
        for path in (directory, *directory.rglob("*")):
            os.lchown(path, NOBODY, NOBODY)
        for entry in of_root:
            os.chown(directory / entry, 0, 0)
            os.chmod(directory / entry, mode)
        os.setresuid(NOBODY, NOBODY, 0)
        try:
            yield directory
        finally:
            os.setresuid(0, 0, 0)


def watch_syncs(monkeypatch):
    """Return a function that says whether a file or a directory has been synced since now."""
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    return lambda path: path.stat().st_ino in synced
