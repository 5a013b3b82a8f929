"""Loads the programs of examples/nodes, and makes the variables with which they start."""

import importlib.util
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli import ROOT

EXAMPLES = ROOT / "examples" / "nodes"


def environment(node: int, ports: list[int], shared: Path) -> dict[str, str]:
    """What a node is started with: half of the ports are for clients, half for the nodes."""
    count = len(ports) // 2
    return {
        "ID": str(node),
        "BIND": "127.0.0.1",
        "PORT": str(ports[node]),
        "CLUSTER_PORT": str(ports[count + node]),
        "PEERS": ",".join(f"{peer}=127.0.0.1:{ports[count + peer]}" for peer in range(count)),
        "SHARED_DIR": str(shared),
        "DATA_DIR": str(shared),
    }


def load(program: str, node: int, count: int, monkeypatch: pytest.MonkeyPatch) -> Any:
    """The module of an example, with variables of its own."""
    for name, value in environment(node, list(range(2 * count)), Path()).items():
        monkeypatch.setenv(name, value)
    spec = importlib.util.spec_from_file_location(f"{program}_{node}", EXAMPLES / f"{program}.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
