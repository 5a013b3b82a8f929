#!/bin/bash
# Gradescope runs this once, as root, to build the image. See docs/guides/teaching.md.
set -euo pipefail

# The python3 of Ubuntu 22.04 is version 3.10, and votesync needs 3.11.
apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends python3.11 python3.11-venv
python3.11 -m venv /opt/votesync
/opt/votesync/bin/pip install --no-cache-dir /autograder/source/votesync-*.whl # add the packages that students may use

useradd --create-home student
