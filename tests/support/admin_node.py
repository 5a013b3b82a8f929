"""A fake node for tests of the admin port, and its configuration."""

from pathlib import Path
from typing import Any

from node_runtime.net.faults.rules import FaultController, LinkFaults
from node_runtime.protocol.config import Address, NodeConfig


class Driver:
    """A node that answers."""

    def __init__(self, allowed: bool = True) -> None:
        self.healthy = True
        self.error: Exception | None = None
        self.panel = FaultController(LinkFaults(0, range(3)), range(3), allowed=allowed, on_change=lambda _: None)

    def status(self) -> dict[str, Any]:
        if self.error is not None:
            raise self.error
        return {"node": 0, "role": "leader", "why": "héllo"}

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        return {"ok": True, "asked": request}

    def health(self) -> tuple[bool, str]:
        return self.healthy, "" if self.healthy else "no leader"

    def fault(self, request: dict[str, Any]) -> dict[str, Any]:
        return self.panel.handle(request, 0)


def config_in(directory: Path) -> NodeConfig:
    address = Address("127.0.0.1", 0)
    return NodeConfig(0, "c", address, address, {0: address}, "", str(directory))
