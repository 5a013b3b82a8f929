"""In `verify` and `chaos`, exit code 1 means FAIL and nothing else."""

from tests.support.cli import votesync


def test_a_chaos_that_is_refused_is_no_fail(tmp_path):
    node = "{image: none, command: [python3, node.py], volumes: ['./shared_data:/shared']}"
    services = f"services: {{a: {node}, b: {node}}}"
    (tmp_path / "compose.yml").write_text(services, "utf-8")
    refusal = votesync(tmp_path, "--engine", "local", "chaos", "--kinds", "delay", "--fresh", code=3)
    assert "--kinds slow" in refusal.stderr
