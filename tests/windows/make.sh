#!/usr/bin/env bash
# A Python for Windows with votesync's dependencies, for a Linux machine: bash tests/windows/make.sh [DIR]
#
# DIR is .windows by default, where the tests look for it. Wine runs this Python (Debian: wine and wine64); micromamba, mamba
# or conda fetch it. Wine is no Windows: it has no Docker Desktop and no terminal, and lacks a few calls.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
dir=$(realpath -m "${1:-$root/.windows}")
site=$dir/python/Lib/site-packages

die() {
  echo "$*" >&2
  exit 1
}

first() { # the first of these programs that is installed
  local program
  for program in "$@"; do
    if command -v "$program"; then return; fi
  done
  return 1
}

command -v wine >/dev/null || die "Wine is not installed (Debian: wine and wine64)"
conda=$(first micromamba mamba conda) || die "neither micromamba nor mamba nor conda is installed"
python=$(first "$root/.venv/bin/python" python3) || die "there is no Python"
if ! "$python" -m pip --version >/dev/null 2>&1; then
  "$python" -m venv "$dir/pip" || die "this Python has no pip"
  python=$dir/pip/bin/python
fi

if [[ ! -f $dir/python/python.exe ]]; then
  # The newest that can be had: builds for Windows reach a mirror later than those for Linux.
  "$conda" create -y -q -p "$dir/python" --platform win-64 -c conda-forge --override-channels 'python>=3.14' >/dev/null ||
    die "Python for Windows could not be fetched"
  rm -f "$dir/python/DLLs/_wmi.pyd" # asks for the version of Windows in a way that ends in Wine
fi
if [[ ! -f $dir/ready || $root/pyproject.toml -nt $dir/ready ]]; then
  # pip asks this machine, not Windows, whether a dependency applies: so colorama and pywin32 are named, and uvloop is left out.
  read_needs='import sys, tomllib; print(*tomllib.load(open(sys.argv[1], "rb"))["project"]["dependencies"], sep="\n")'
  mapfile -t needs < <("$python" -c "$read_needs" "$root/pyproject.toml" | grep -v ^uvloop)
  version=$(basename "$dir"/python/python3??.dll .dll)
  "$python" -m pip install -q --disable-pip-version-check --root-user-action ignore --upgrade --target "$site" \
    --platform win_amd64 --python-version "${version#python}" --only-binary=:all: "${needs[@]}" colorama pywin32 >/dev/null ||
    die "the packages for Windows could not be fetched"
fi
"$python" "$root/tests/windows/random_dll.py" "$dir/python/bcryptprimitives.dll"
# The first start makes Wine's own files, and compiles the packages. Without pipes, this Python does not start.
export WINEPREFIX=$dir/wine WINEDEBUG=-all
wine "$dir/python/python.exe" -c 'import docker, rich, typer, yaml; print("ready")' </dev/null 2>&1 | grep -q ready ||
  die "Wine does not run this Python"
touch "$dir/ready"
