"""In an isolated subinterpreter the library starts no thread, because one that outlives the interpreter crashes the process."""

import os
import subprocess
import sys

import votesync
from tests.support.cli import ROOT
from tests.support.waiting import LIMIT
from votesync_cli import Cluster

JOB = """
import _thread, logging, votesync

def work():
    log = votesync.open()
    log.post("posted").add_done_callback(lambda _: log.append("called back"))
    logging.getLogger().addHandler(votesync.LogHandler())
    logging.warning("logged")
    assert log.post("last").done()
    assert _thread._count() == 0
"""
IN_POOL = """
import job
from concurrent.futures import InterpreterPoolExecutor
with InterpreterPoolExecutor(1) as pool:
    pool.submit(job.work).result()
"""


def test_a_subinterpreter_writes_everything_without_a_thread(tmp_path):
    (tmp_path / "job.py").write_text(JOB)
    with Cluster(1, directory=tmp_path / "cluster") as cluster:
        environment = {**os.environ, "PYTHONPATH": str(ROOT), "VOTESYNC": str(cluster.directory)}
        command = [sys.executable, "-c", IN_POOL]
        done = subprocess.run(command, cwd=tmp_path, env=environment, timeout=LIMIT, capture_output=True, text=True)
        assert (done.returncode, done.stderr) == (0, "")
        assert [entry.text for entry in votesync.open(cluster.directory).read()] == ["posted", "called back", "logged", "last"]
