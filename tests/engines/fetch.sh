#!/usr/bin/env bash
# Unpacks a current Docker or Podman from Debian unstable into .engines: bash tests/engines/fetch.sh docker|podman
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
packages=(docker-cli docker-compose uidmap)
case ${1:-} in
  docker) packages+=(docker.io containerd runc tini docker-buildx rootlesskit slirp4netns) ;;
  podman) packages+=(podman conmon crun netavark aardvark-dns passt catatonit nftables) ;;
  *) echo "usage: fetch.sh docker|podman" >&2 && exit 2 ;;
esac
bash "$root/tests/support/fetch_unstable.sh" --libraries "$root/.engines/$1" "${packages[@]}"
