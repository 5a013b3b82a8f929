"""The local engine: every service is a process on loopback."""

from votesync_cli.cluster.engines.capabilities import Capabilities

CAPABILITIES = Capabilities(is_loopback_only=True)
