"""The Docker engine, through the Docker SDK."""

from votesync_cli.cluster.engines.capabilities import Capabilities

CAPABILITIES = Capabilities(builds_images=True)
