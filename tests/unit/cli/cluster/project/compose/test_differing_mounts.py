"""A service that differs from the nodes only in its mount stays a client, and the mount is named."""

import pytest
import yaml

from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import find_sources


def make_server(number, *volumes, **keys):
    variables = {"ROLE": "server", "NUMBER": number}
    return {"build": ".", "command": f"run {number}", "environment": variables, "volumes": list(volumes), **keys}


@pytest.mark.parametrize(
    ("service", "has_client", "named"),
    [
        (make_server(2, "./shared-data:/data"), False, "./shared-data"),
        (make_server(2, "shared_data:/data"), False, "the named volume shared_data"),
        (make_server(2, "./shared_data:/data:ro"), True, "./shared_data (read-only)"),
        (make_server(2), True, "no mount"),
        (make_server(2), False, ""),  # its number may select its role
        (make_server(2, "./shared_data:/data:ro"), False, ""),
        (make_server(2, "./logs:/data", environment={"ROLE": "client"}), True, ""),
        (make_server(2, "./logs:/data", command="send 2"), True, ""),
        (make_server(2, "./logs:/data") | {"x-votesync": {"role": "client"}}, True, ""),
    ],
)
def test_the_mount_of_a_client_that_is_like_the_nodes_is_named(tmp_path, service, has_client, named):
    services = {"a": make_server(0, "./shared_data:/data"), "b": make_server(1, "./shared_data:/data"), "c": service}
    if has_client:
        services["d"] = {"build": "client"}
    (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": services, "volumes": {"shared_data": {}}}), "utf-8")
    project = load(find_sources(tmp_path / "compose.yml", {}))
    assert project.service("c").role == "client"
    mounts = [note.partition("and it has ")[2] for note in project.notes if "counts as a client" in note]
    assert mounts == ([f"{named}."] if named else [])


@pytest.mark.parametrize(
    ("targets", "keys", "is_named"),
    [
        ("/date /data /data", {}, True),
        ("/data/ /data /data", {}, False),
        ("/data0 /data1 /data2", {}, False),
        ("/date /data /data", {"build": "other"}, False),
        ("/date /data /data", {"environment": {"FILE": "/date/output.txt"}}, False),
    ],
)
def test_the_one_node_that_has_the_directory_elsewhere_is_named(tmp_path, targets, keys, is_named):
    services = {f"n{number}": make_server(number, f"./shared_data:{target}") for number, target in enumerate(targets.split())}
    services["n0"] |= keys
    (tmp_path / "compose.yml").write_text(yaml.safe_dump({"services": services}), "utf-8")
    notes = [note for note in load(find_sources(tmp_path / "compose.yml", {})).notes if "the other nodes" in note]
    assert notes == ["n0 has ./shared_data at /date, but the other nodes have it at /data."] * is_named
