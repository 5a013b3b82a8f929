"""The loop of a student on Docker, in a project that has none of votesync's conventions."""

import json
import shutil

from tests.support.cli import ROOT
from tests.support.docker_assignment import UP, remove_images
from tests.support.student_loop import check_short_loop


def write_project(directory):
    shutil.copytree(ROOT / "tests/support/plain_project", directory, dirs_exist_ok=True)
    common = {"build": "."}
    node = common | {"command": "python3 sync.py", "volumes": [".:/app", "./shared_data:/app/shared_data"]}
    services = {}
    for number in range(3):
        name = f"cluster_sync_{number + 1}"
        variables = [f"NUMERO={number}", "PORTA=8001"]
        services[name] = node | {"environment": [*variables, "TOTAL=3"]}
        client = {"command": "python3 client.py", "environment": [*variables, f"SERVIDOR={name}"], "depends_on": [name]}
        services[f"client_{number + 1}"] = common | client
    (directory / "docker-compose.yml").write_text(json.dumps({"services": services}), "utf-8")


def test_a_failed_build_stops_nothing_and_the_loop_takes_at_most_20_lines(make_cluster, base_image):
    lab = make_cluster("loop")
    write_project(lab.directory)
    dockerfile = lab.directory / "Dockerfile"
    text = f"FROM {base_image}\nWORKDIR /app\nCOPY client.py ./\n"
    dockerfile.write_text(text, "utf-8")
    try:
        lab.cli("up", *UP)
        lab.cli("wait")
        dockerfile.write_text(f"{text}COPY missing.py ./\n", "utf-8")
        assert "Nothing was stopped or moved" in lab.cli("up", "--fresh", code=4).stderr
        assert [row["state"] for row in lab.rows("ps") if row["role"] == "node"] == ["running"] * 3
        dockerfile.write_text(text, "utf-8")
        compose_file = lab.directory / "docker-compose.yml"
        compose_file.write_text(compose_file.read_text("utf-8").replace('".:/app"', '".:/app", "./logs:/logs"'), "utf-8")
        assert "Not moved" not in check_short_loop(lab)
        lab.cli("kill", "all")  # `down` would wait ten seconds for these nodes
    finally:
        remove_images(lab)
