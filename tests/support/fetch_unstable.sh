#!/usr/bin/env bash
# Unpacks packages of Debian unstable into a new directory: bash tests/support/fetch_unstable.sh DIRECTORY PACKAGE...
#
# Nothing is installed. apt gets package lists of its own, from the archive that this machine uses, and checks their signatures.
set -euo pipefail

target=$(realpath "$1")
shift
if [[ -d $target ]]; then exit 0; fi

# shellcheck source=.ci/engine.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/engine.sh"
mirror=$(debian_mirror)
[[ -n $mirror ]] || die "apt has no source for Debian bookworm here"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial unpacked
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror unstable main" >sources.list
apt=(apt-get -qq -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists"
  -o "Dir::Cache=$work" -o Acquire::Languages=none -o "APT::Sandbox::User=$(id -un)")
"${apt[@]}" update -o APT::Update::Error-Mode=any
"${apt[@]}" download "${@/%//unstable}"
for package in *.deb; do
  dpkg-deb -x "$package" unpacked
done
mv unpacked "$target"
