#!/usr/bin/env bash
# Installs a current docker compose from conda-forge into .compose, where the tests look for it: bash tests/compose/fetch.sh
#
# Not needed where `docker compose version` works. Debian 12 has only docker-compose 1.29, which reads files differently.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
if ! conda=$(command -v micromamba || command -v mamba || command -v conda); then
  echo "neither micromamba nor mamba nor conda is installed" >&2
  exit 1
fi
if [[ ! -x $root/.compose/bin/docker-compose ]]; then
  "$conda" create -y -q -p "$root/.compose" -c conda-forge --override-channels 'docker-compose=5.5' >/dev/null
fi
