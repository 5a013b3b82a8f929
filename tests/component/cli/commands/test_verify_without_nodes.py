"""`verify` beside a compose file that names no node, such as that of the original assignment."""

from tests.support.cli import votesync

COMPOSE = "services:\n  cluster_sync_1: {build: ., environment: [ID=0, PORT=5000], volumes: [./shared_data:/shared]}\n"
BLOCK = "Container {0} \nMensagem: client {0} time: {1} - message: 1\n"
SEPARATOR = "#" * 56 + "\n"


def test_the_usual_file_is_checked_and_a_note_says_what_is_left_out(tmp_path):
    (tmp_path / "docker-compose.yml").write_text(COMPOSE, "utf-8")
    assert "no node service" in votesync(tmp_path, "verify", code=2).stderr
    output = tmp_path / "shared_data" / "output.txt"
    output.parent.mkdir()
    output.write_bytes((BLOCK.format(0, 1) + BLOCK.format(1, 2) + SEPARATOR).encode())
    printed = votesync(tmp_path, "verify").stdout
    assert "PASS: 2 messages;" in printed
    assert "No service of docker-compose.yml has ID and PEERS" in printed
    output.write_bytes((BLOCK.format(0, 2) + BLOCK.format(1, 1) + SEPARATOR).encode())
    assert "FAIL" in votesync(tmp_path, "verify", code=1).stdout


def test_the_note_names_nodes_that_are_behind_a_profile(tmp_path):
    compose = COMPOSE.replace("PORT=5000]", "PEERS=0=cluster_sync_1:6000], profiles: [cluster]")
    (tmp_path / "docker-compose.yml").write_text(compose, "utf-8")
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data" / "output.txt").write_bytes((BLOCK.format(0, 1) + SEPARATOR).encode())
    assert "no profile of the nodes (cluster_sync_1) is enabled" in " ".join(votesync(tmp_path, "verify").stdout.split())


def test_nodes_that_may_run_on_docker_are_not_called_gone(tmp_path):
    (tmp_path / "docker-compose.yml").write_text(COMPOSE.replace("PORT=5000", "PEERS=0=cluster_sync_1:6000"), "utf-8")
    (tmp_path / "shared_data").mkdir()
    (tmp_path / "shared_data" / "output.txt").write_bytes((BLOCK.format(0, 1) + SEPARATOR).encode())
    printed = votesync(tmp_path, "verify", code=3, DOCKER_HOST=f"unix://{tmp_path}/none").stdout
    assert "the local engine has no nodes" in " ".join(printed.split())
