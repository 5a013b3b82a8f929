"""Projects that exist only as the text of a compose file."""

from votesync_cli.cluster.project.compose.file import load, render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.spec import ClusterSpec


def parse(text, file, name, environment):
    """Load this text as if it were the compose file `file`."""
    return load(ComposeSources((file,), environment), name, text)


def generated(directory, nodes=3, cluster="demo", **settings):
    """Return the project that `generate` would write into a directory."""
    return parse(render(ClusterSpec(cluster=cluster, nodes=nodes, **settings)), directory / "compose.yml", cluster, {})
