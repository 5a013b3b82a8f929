"""Compose files in forms that votesync has written, and no longer writes."""

import hashlib
import re

from votesync_cli.cluster.project.compose.file import render


def render_with_one_builder(spec):
    """Return an unedited compose file in the form of 0.7.0: the first service builds one image for all."""
    body = render(spec).partition("\n")[2].replace("  build: *build\n", "")
    body = re.sub(r'^    image: "votesync-node:.*\n', "", body, flags=re.MULTILINE)
    body = re.sub(r"^    <<: \*(node|service)\n", r"\g<0>    build: *build\n", body, count=1, flags=re.MULTILINE)
    return f"# Written by votesync, digest {hashlib.sha256(body.encode()).hexdigest()[:16]}.\n{body}"
