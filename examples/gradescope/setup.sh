#!/bin/bash
# Gradescope runs this once, as root, to build the image. See docs/guides/teaching.md.
set -euo pipefail

# The python3 of Ubuntu 22.04 is version 3.10, and votesync needs 3.15, which uv fetches.
apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends python3-pip
python3 -m pip install uv
UV_PYTHON_INSTALL_DIR=/opt/python python3 -m uv venv --seed --python 3.15 /opt/votesync
/opt/votesync/bin/pip install --no-cache-dir /autograder/source/votesync-*.whl # add the packages that students may use

useradd --create-home student
