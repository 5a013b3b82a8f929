# shellcheck shell=bash
# Sourced by .ci/run: the Python that runs the tests.
#
# The tests keep both cores busy, mostly in Python. A Python that pyenv has compiled lacks profile-guided optimization, and each
# start passes through a shell script. So conda-forge's build is used where it can be fetched, and otherwise the machine's own.

use_optimized_python() {
  local conda prefix=$PWD/.python
  if [[ ! -x $prefix/bin/python3 ]]; then
    if ! conda=$(command -v micromamba || command -v mamba || command -v conda); then
      say "using this machine's Python, because neither micromamba nor mamba nor conda is installed"
      return
    fi
    if ! timeout 200 "$conda" create -y -q -p "$prefix" -c conda-forge --override-channels 'python=3.15' </dev/null >/dev/null; then
      rm -rf "$prefix"
      say "using this machine's Python, because that of conda-forge could not be fetched"
      return
    fi
  fi
  # Its own directory also has programs such as openssl, which must not replace those of the machine.
  mkdir -p "$prefix/path"
  ln -sf ../bin/python3 "$prefix/path/python3"
  ln -sf ../bin/python3 "$prefix/path/python"
  PATH=$prefix/path:$PATH
  say "using $(python3 --version) of conda-forge"
}
