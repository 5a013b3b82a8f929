"""`faulty_node.py` without a mistake, but it needs a variable and a directory to itself, and leaves processes running.

Their ids go into the file that the variable PIDS names.
"""

import os
import runpy
import subprocess
import tempfile
from pathlib import Path

for directory in ".", tempfile.gettempdir():
    Path(directory, "node.log").touch(exist_ok=False)
for is_daemon in False, True:
    # The one that stays in the node's session leaves its directory, and the other one does the opposite.
    script = ["sh", "-c", 'sleep 600 & echo $! >> "$0"', os.environ["PIDS"]]
    subprocess.run(
        script, env={"PATH": os.environ["PATH"]}, cwd="." if is_daemon else "/", start_new_session=is_daemon, check=True
    )
runpy.run_path("faulty_node.py")
