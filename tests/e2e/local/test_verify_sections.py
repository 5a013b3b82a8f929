"""`verify` checks what real nodes print about their critical sections, while they run and after `down`."""

import json

from tests.support.assignment import FOLDER


def check_one_writer(cluster, code):
    rows = map(json.loads, cluster.cli("--json", "verify", code=code).stdout.splitlines())
    return next(row["status"] for row in rows if row.get("rule") == "one-writer")


def test_an_overlap_fails_the_file_of_its_run_and_no_other(make_cluster):
    cluster = make_cluster("overlap", 2)
    # Each node prints LEAVE only after the round has ended, so the second writer of a round enters before the first has left.
    leave = '    print(f"LEAVE {now():.6f}", flush=True)\n'
    answer = "        message.written.set()"
    source = (FOLDER / "node.py").read_text("utf-8").replace(leave, "").replace(answer, f"    {leave}{answer}")
    source = source.replace("await wait_until(lambda: waiting, WINDOW)", "await wait_until(lambda: waiting)")
    (cluster.directory / "node.py").write_text(source, "utf-8")
    cluster.cli("generate", "--nodes", "2", "--messages", "1", "--node", "python node.py")
    cluster.up()
    cluster.cli("wait")
    assert check_one_writer(cluster, code=1) == "FAIL"
    cluster.cli("down")
    assert check_one_writer(cluster, code=1) == "FAIL"
    cluster.output.write_bytes(cluster.data().replace(b"message: 1", b"message: 2"))
    assert check_one_writer(cluster, code=1) == "NOT CHECKED"
