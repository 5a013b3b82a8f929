#!/usr/bin/env bash
# Unpacks packages of Debian unstable into a new directory: bash tests/support/fetch_unstable.sh [--libraries] DIRECTORY PACKAGE...
#
# With --libraries, the shared libraries that the packages depend on are unpacked too.
# Nothing is installed. apt gets package lists of its own, from the archive that this machine uses, and checks their signatures.
set -euo pipefail

with_libraries=
if [[ $1 == --libraries ]]; then
  with_libraries=1
  shift
fi
target=$(realpath -m "$1")
shift
if [[ -d $target ]]; then exit 0; fi

# shellcheck source=.ci/engine.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/engine.sh"
mirror=$(debian_mirror)
[[ -n $mirror ]] || die "apt has no source for Debian bookworm here"

mkdir -p "$(dirname "$target")"
work=$(mktemp -d "$target.XXXXXX") # beside the target, which then appears in one step
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial unpacked
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror unstable main" >sources.list
options=(-o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists"
  -o Dir::State::status=/dev/null -o "Dir::Cache=$work" -o Dir::Cache::pkgcache=pkgcache.bin -o Acquire::Languages=none
  -o Acquire::Retries=3 -o "APT::Sandbox::User=$(id -un)")
apt-get -qq "${options[@]}" update -o APT::Update::Error-Mode=any

# Prints the libraries that these packages depend on directly.
list_libraries() {
  apt-cache "${options[@]}" depends --important "$@" | awk '$1 ~ /Depends:$/ && $2 ~ /^z?lib/ { print $2 }'
}

packages=("$@")
count=0
while [[ -n $with_libraries ]] && ((${#packages[@]} > count)); do
  count=${#packages[@]}
  mapfile -t packages < <({ printf '%s\n' "${packages[@]}" && list_libraries "${packages[@]}"; } | sort -u)
done

apt-get -qq "${options[@]}" download "${packages[@]}"
for package in *.deb; do
  dpkg-deb -x "$package" unpacked
done
mv --no-target-directory unpacked "$target"
