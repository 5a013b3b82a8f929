"""`doctor`, and the choice of an engine on a machine without Docker."""

import json

from tests.support.cli import votesync
from tests.support.sketches import become_ordinary_user


def test_doctor_shows_what_is_installed(tmp_path):
    rows = {row["name"]: row for row in map(json.loads, votesync(tmp_path, "doctor", "--json").stdout.splitlines())}
    rows.pop("image", None)  # only on a machine that lacks it
    assert {"python", "platform", "venv", "docker", "compose", "directory", "disk", "ports", "compose file"} == rows.keys()
    assert rows["python"]["ok"]
    assert all(row["fix"] for row in rows.values() if not row["ok"])


def test_doctor_fails_with_4_if_docker_is_required_but_missing(tmp_path):
    nowhere = f"unix://{tmp_path}/no.sock"
    done = votesync(tmp_path, "doctor", "--engine", "docker", "--json", code=4, DOCKER_HOST=nowhere)
    rows = {row["name"]: row for row in map(json.loads, done.stdout.splitlines())}
    assert not rows["docker"]["ok"]
    assert votesync(tmp_path, "doctor", code=0, DOCKER_HOST=nowhere).stdout


def test_doctor_advises_no_chown_of_a_directory_that_all_users_share(tmp_path):
    nowhere = f"unix://{tmp_path}/no.sock"
    votesync(tmp_path, "doctor", DOCKER_HOST=nowhere)  # imports what the other user may be unable to read
    with become_ordinary_user("common/notes", of_root=["common"], mode=0o1777) as directory:
        done = votesync(directory / "common", "doctor", "--json", code=4, DOCKER_HOST=nowhere)
    rows = {row["name"]: row for row in map(json.loads, done.stdout.splitlines())}
    assert rows["directory"]["fix"] == "Use a directory of your own."


def test_auto_falls_back_to_the_local_engine_with_a_message(tmp_path):
    done = votesync(tmp_path, "up", "--dry-run", DOCKER_HOST=f"unix://{tmp_path}/no.sock")
    assert "Using the local engine" in done.stderr
    assert "on the local engine" in done.stdout
    refused = votesync(tmp_path, "up", "--engine", "docker", "--dry-run", code=4, DOCKER_HOST=f"unix://{tmp_path}/no.sock")
    assert len(refused.stderr.strip().splitlines()) == 2
