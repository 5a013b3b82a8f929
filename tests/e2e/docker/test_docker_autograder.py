"""The autograder for Gradescope, as root in a container with that service's default limits."""

import json
import subprocess
import sys
import sysconfig

import pytest

from tests.support.cli import ROOT

LIMITS = ("--network", "none", "--cpus", "0.5", "--memory", "768m", "--memory-swap", "768m")
# In place of setup.sh, which needs the network, this uses the mounted Python and packages. It plays only one scenario.
PREPARE_AND_RUN = """
useradd --create-home student
/python/bin/python3 -m venv --without-pip /opt/votesync
printf '/code\\n/packages\\n' >"$(echo /opt/votesync/lib/*/site-packages)/mounted.pth"
mkdir -p /autograder/source /autograder/results
cp /code/examples/grade_submissions.py /autograder/source
sed 's/--only calm/--scenario all-at-once --seed 1/' /code/examples/gradescope/run_autograder >/autograder/run_autograder
bash /autograder/run_autograder >&2
/opt/votesync/bin/python -c 'from votesync_cli.lab.capacity import *; print(list(measure_capacity()))'
cat /autograder/results/results.json
"""
# A correct node, but it starts only if it may write none of the files that its score is made from.
NODE = """
import glob, os, runpy
import psutil
grading = [process.pid for process in psutil.process_iter(["cmdline"]) if "--junit" in (process.info["cmdline"] or ())]
(result,) = glob.glob("/tmp/*/results/student")
paths = ["/autograder/results", "/autograder/results/results.json", result, f"{result}/results.json", f"{result}/grade.jsonl"]
paths += [f"/proc/{min(grading)}/fd/1", f"/proc/{min(grading)}/mem"]
writable = [path for path in paths if os.access(path, os.W_OK)]
assert not writable, writable
runpy.run_path("/code/examples/nodes/ricart_agrawala.py", run_name="__main__")
"""


@pytest.mark.long
def test_a_correct_node_gets_all_points_and_cannot_write_them(tmp_path, base_image):
    (tmp_path / "node.py").write_text(NODE, "utf-8")
    mounts = {ROOT: "/code", sysconfig.get_path("platlib"): "/packages", tmp_path: "/autograder/submission"}
    mounts[sys.base_prefix] = "/python"
    volumes = [f"--volume={source}:{target}:ro" for source, target in mounts.items()]
    command = ["docker", "run", "--rm", *LIMITS, *volumes, base_image, "bash", "-ec", PREPARE_AND_RUN]
    capacity, _, results = subprocess.check_output(command, text=True).partition("\n")
    processors, memory = json.loads(capacity)
    assert processors == 0.5
    assert 600 << 20 < memory < 768 << 20
    assert [test["score"] for test in json.loads(results).get("tests", ())] == [1, 1, 1, 1], results
