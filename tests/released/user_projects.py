"""Projects as users leave them: a release has written the compose file, and the user has changed something.

`tests/e2e/test_user_projects.py` compares today's votesync with the release on each of them, without containers.
`tests/e2e/docker/project_kinds.py` has the few that are really started.
"""

import json
import re
from typing import NamedTuple

from tests.released.versions import select_releases

LAST_RELEASES = select_releases("0.6.0")
OPTIONS = "--nodes", "3", "--clients", "1", "--messages", "2"  # the user repeats them in every `up`
NODES = "cluster_sync_1", "cluster_sync_2", "cluster_sync_3"
OWN_IMAGE = "${OWN_IMAGE}"  # a variable, so that each test can have an image of its own
OWN_IMAGE_RECIPE = """\
FROM {base}
COPY node_runtime /tmp/node_runtime
RUN python3 -m venv --without-pip /venv && cp -r /tmp/node_runtime /venv/lib/python3*/site-packages/
ENV PATH=/venv/bin:/usr/local/bin:/usr/bin:/bin
"""

# A value for each key of a service that votesync supports.
VALUES = {
    "build": {"network": "host"},
    "cap_add": ["NET_BIND_SERVICE"],
    "cap_drop": ["NET_RAW"],
    "command": ["python", "-u", "-m", "node_runtime", "node"],
    "depends_on": {"cluster_sync_3": {"condition": "service_started"}},
    "env_file": ["lab.env"],
    "environment": {"CHECKPOINT_BYTES": "65536"},
    "extra_hosts": ["printer:127.0.0.1"],
    "healthcheck": {"interval": "2s", "timeout": "30s"},
    "image": OWN_IMAGE,
    "init": False,
    "labels": {"course": "distributed systems"},
    "logging": {"options": {"max-size": "1g"}},
    "mem_limit": "600m",
    "networks": {"default": {"aliases": ["any-node"]}},
    "pids_limit": 200,
    "ports": ["127.0.0.1::9999"],
    "profiles": ["lab"],
    "pull_policy": "never",
    "read_only": False,
    "restart": "unless-stopped",
    "security_opt": ["apparmor=unconfined"],
    "stop_grace_period": "3s",
    "tmpfs": ["/scratch"],
    "user": "${OWN_USER}",
    "userns_mode": "host",
    "volumes": ["./locks:/var/lock"],  # a link in Debian's images
    "working_dir": "/tmp",
}
# 0.7.0 has no `build` to extend in most services, and lets them depend on the first one. An image has its own rows.
_COMBINABLE = {key: value for key, value in VALUES.items() if key not in {"build", "depends_on", "image"}}
CHANGES = {
    **{key: {key: value} for key, value in VALUES.items()},
    "build args": {"build": {"args": {"COURSE": "ds"}}},
    "own build": {"image": "own-${COMPOSE_PROJECT_NAME}", "build": {"context": "${OWN_CONTEXT}"}},
    "many keys": _COMBINABLE,
}
TARGETS = {"first": NODES[:1], "second": NODES[1:2], "all": NODES}


class UserProject(NamedTuple):
    """One row of the table. `way` is "override", "edit" or "comment"; a comment comes with an override for the client."""

    release: str
    way: str
    change: str = ""
    target: str = ""

    def __str__(self):
        return "-".join(filter(None, self)).replace(" ", "_")

    def list_changes(self):
        """Return the keys that the user sets, by service."""
        if self.way == "comment":
            return {"client_1": {"environment": {"MESSAGES": "3"}}}
        changes = {service: dict(CHANGES[self.change]) for service in TARGETS[self.target]}
        changes.get(NODES[2], {}).pop("depends_on", None)  # it cannot depend on itself
        return {service: keys for service, keys in changes.items() if keys}

    def apply(self, directory):
        """Do to a generated project what this user does."""
        (directory / "locks").mkdir(exist_ok=True)
        (directory / "lab.env").write_text("SEGMENT_BYTES=1048576\n", "utf-8")
        file = directory / "compose.yml"
        text = file.read_text("utf-8")
        if self.way == "edit":
            for service, keys in self.list_changes().items():
                text = _edit_service(text, service, keys)
        else:
            (directory / "compose.override.yml").write_text(json.dumps({"services": self.list_changes()}), "utf-8")
        file.write_text(text + "# our lab\n" * (self.way == "comment"), "utf-8")


def list_projects(release, change):
    """Return the rows for one of the `CHANGES`, or for "comment"."""
    if change == "comment":
        return [UserProject(release, "comment")]
    return [UserProject(release, way, change, target) for way in ("override", "edit") for target in TARGETS]


def _edit_service(text, service, keys):
    """Return the text of a compose file after somebody has typed these keys into one of its services."""
    (block,) = re.findall(rf"^  {service}:\n(?:    .*\n)+", text, re.MULTILINE)
    edited = block
    for key, value in keys.items():
        if key == "environment":
            edited = edited.replace("      ID:", f"{_format_lines(value, 6)}      ID:")
        elif key == "volumes":
            edited = edited.replace("volumes: [", f"volumes: {json.dumps(value)[:-1]}, ")
        else:
            edited = re.sub(rf"^    {key}:.*\n(?:      .*\n)*", "", edited, flags=re.MULTILINE)
            edited += _format_lines({key: _complete_value(text, key, value)}, 4)
    return text.replace(block, edited)


def _complete_value(text, key, value):
    """Add what an override would inherit. An edit replaces the whole value, so a user copies the rest."""
    if key == "build":
        base_image = json.loads(re.findall(r"BASE_IMAGE: (.*)", text)[0])
        return {"context": ".votesync/image", **value, "args": {"BASE_IMAGE": base_image, **value.get("args", {})}}
    if key == "healthcheck":
        return {"test": ["CMD", "python", "-m", "node_runtime", "ctl", "health"], **value}
    return value


def _format_lines(mapping, indent):
    return "".join(f"{' ' * indent}{key}: {json.dumps(value)}\n" for key, value in mapping.items())
