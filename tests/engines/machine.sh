#!/bin/bash
# Runs a command as an ordinary user on a machine that has one of the engines that users have.
#
#   machine.sh ENGINE COMMAND...    for example: sudo bash tests/engines/machine.sh rootless bash
#
#   docker      a current Docker with the containerd image store; the user is a member of its group
#   rootless    the same, run by the user
#   userns      a current Docker with userns-remap, which needs the older image store
#   podman      a current Podman, run by the user, behind DOCKER_HOST
#
# Each has the docker command with Compose, and the image in VOTESYNC_BASE_IMAGE, which is copied from this machine's engine.
# It needs root, iproute2, iptables, and the packages that fetch.sh unpacks.
#
# The machine is a process with mount, network, PID, IPC and host name namespaces of its own. It has no route to the outside,
# and all that it writes is in memory. When the command or the caller ends, the kernel ends the engine and its containers.
# The user can read the checkout and its Python wherever they are, and can write to the home directory and /tmp.
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)
NAME=student
ID=54321
USER_HOME=/home/$NAME
RUNTIME_DIR=/run/user/$ID
SUBORDINATE_IDS=300000:65536
ADDRESS=10.78.0.1
REGISTRY=registry.test:5000 # a test may listen there, and every engine pulls from it without TLS
STATE=/run/machine
IMAGE=${VOTESYNC_BASE_IMAGE:-votesync-base:3.15}
PATH=$PATH:/usr/sbin:/sbin

fail() {
  echo "machine.sh: $*" >&2
  exit 1
}

# --- files ---------------------------------------------------------------------

# mount_overlay TARGET LOWER: what is written to TARGET stays in memory, and everybody may enter TARGET.
mount_overlay() {
  local layer
  layer=$(mktemp -d -p "$STATE")
  mkdir -m 755 "$layer/upper" "$layer/work"
  mount -t overlay overlay -o "lowerdir=$2,upperdir=$layer/upper,workdir=$layer/work" "$1"
}

is_private() {
  (((8#$(stat -c %a "$1") & 5) != 5))
}

# Makes these directories readable for the user. A private parent, such as /root, is replaced by an empty directory. So are
# /home and /tmp, which are mounted nosuid and nodev, as an encrypted home directory is.
mount_directories() {
  local index name parent parents directories=("$@")
  for index in "${!directories[@]}"; do
    mkdir "$STATE/$index"
    mount --rbind "${directories[index]}" "$STATE/$index"
    if is_private "$STATE/$index"; then mount_overlay "$STATE/$index" "$STATE/$index"; fi
  done
  mount -t tmpfs -o mode=755,nosuid,nodev tmpfs /home
  mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs /tmp
  for index in "${!directories[@]}"; do
    IFS=/ read -ra parents <<<"$(dirname "${directories[index]#/}")"
    parent=
    for name in "${parents[@]}"; do
      parent+=/$name
      if [[ -d $parent ]] && is_private "$parent"; then mount -t tmpfs -o mode=755 tmpfs "$parent"; fi
    done
    if [[ ! -d ${directories[index]} ]] || is_private "${directories[index]}"; then
      mkdir -p "${directories[index]}"
      mount --rbind "$STATE/$index" "${directories[index]}"
    fi
  done
}

prepare_files() {
  local python_prefix
  python_prefix=$("$ROOT/.venv/bin/python" -c 'import os, sys; print(os.path.realpath(sys.base_prefix))')
  mount -t proc proc /proc
  # Let go of the mounts of other engines, which would be busy there, and hide their sockets.
  findmnt -rno TARGET | grep -E '^(/run|/var/lib/(docker|hosts[^/]*))(/|$)' | tac | xargs -r umount -l 2>/dev/null || true
  mount -t tmpfs -o mode=755 tmpfs /run
  mkdir -m 755 "$STATE" "$STATE/packages" /run/user
  mount --bind "$PACKAGES/usr" "$STATE/packages"
  mount_directories "$ROOT" "$python_prefix"
  mount_overlay /usr "$STATE/packages:/usr"
  mount_overlay /etc /etc
  mount_overlay /opt /opt # containerd creates a directory there
  mount -t tmpfs -o mode=755 tmpfs /var/lib
  mount -t tmpfs -o mode=755 tmpfs /dev/net
  mknod -m 666 /dev/net/tun c 10 200
  mount --make-rshared /
  rm -rf /etc/docker /etc/containers
  mkdir /etc/docker /etc/containers
}

add_user() {
  sed -i -E "/^($NAME|dockremap):/d" /etc/passwd /etc/group
  echo "$NAME:x:$ID:$ID::$USER_HOME:/bin/bash" >>/etc/passwd
  echo "$NAME:x:$ID:" >>/etc/group
  echo "$NAME:$SUBORDINATE_IDS" | tee /etc/subuid >/etc/subgid
  mkdir -p "$USER_HOME/.docker/cli-plugins" "$USER_HOME/.config/docker" "$RUNTIME_DIR"
  if [[ -x $ROOT/.compose/bin/docker-compose ]]; then # newer than Debian's
    ln -s "$ROOT/.compose/bin/docker-compose" "$USER_HOME/.docker/cli-plugins"
    ln -sf "$ROOT/.compose/bin/docker-compose" /usr/bin/docker-compose
  fi
  printf '[safe]\ndirectory = "%s"\n' "$ROOT" >"$USER_HOME/.gitconfig" # tests ask git about the checkout, which is root's
  chown -R "$ID:$ID" "$USER_HOME" "$RUNTIME_DIR"
  chmod 700 "$RUNTIME_DIR"
}

prepare_network() {
  ip link set lo up
  ip link add eth0 type veth peer name unplugged
  ip address add "$ADDRESS/24" dev eth0
  ip link set unplugged up
  ip link set eth0 up
  ip route add default dev eth0 # pasta and slirp4netns look for it
  echo "$1" >/proc/sys/kernel/hostname
  rm -f /etc/hosts /etc/resolv.conf
  printf '127.0.0.1 localhost %s\n%s %s\n' "$1" "$ADDRESS" "${REGISTRY%:*}" >/etc/hosts
  printf 'nameserver %s\n' "$ADDRESS" >/etc/resolv.conf # nothing listens there, so an unknown name fails at once
}

as_user() {
  setpriv --reuid=$ID --regid=$ID --clear-groups env --ignore-environment \
    HOME=$USER_HOME USER=$NAME XDG_RUNTIME_DIR=$RUNTIME_DIR LANG=C.UTF-8 TERM="${TERM:-dumb}" \
    PATH="$ROOT/.venv/bin:/usr/sbin:/usr/bin:/sbin:/bin" PYTHONPYCACHEPREFIX=$USER_HOME/.cache/python \
    DOCKER_HOST="unix://$SOCKET" VOTESYNC_BASE_IMAGE="$IMAGE" VOTESYNC_REQUIRE_DOCKER=1 \
    MACHINE_ENGINE="$ENGINE" MACHINE_REGISTRY=$REGISTRY "$@"
}

# --- engines -------------------------------------------------------------------

# write_docker_settings FILE SETTING
write_docker_settings() {
  echo "{$2, \"insecure-registries\": [\"$REGISTRY\"], \"dns-opts\": [\"ndots:1\"]}" >"$1"
}

run_dockerd() {
  PATH=/usr/sbin:/usr/bin dockerd --group $NAME --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/$CGROUP"
}

run_docker() {
  write_docker_settings /etc/docker/daemon.json '"features": {"containerd-snapshotter": true}'
  run_dockerd
}

run_userns() {
  echo "dockremap:x:$((ID + 1)):$((ID + 1))::/:/bin/false" >>/etc/passwd
  echo "dockremap:x:$((ID + 1)):" >>/etc/group
  echo "dockremap:400000:65536" | tee -a /etc/subuid >>/etc/subgid
  write_docker_settings /etc/docker/daemon.json '"userns-remap": "default"'
  run_dockerd
}

run_rootless() {
  write_docker_settings "$USER_HOME/.config/docker/daemon.json" '"features": {"containerd-snapshotter": true}'
  as_user sh /usr/share/docker.io/contrib/dockerd-rootless.sh
}

# Podman leaves health checks to the timers of systemd, which does not run here.
run_health_checks() {
  local container
  while sleep 1; do
    for container in $(as_user docker ps --quiet --filter health=starting --filter status=running); do
      as_user podman healthcheck run "$container" >/dev/null || true
    done
  done
}

run_podman() {
  echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json
  printf '[[registry]]\nlocation = "%s"\ninsecure = true\n' $REGISTRY >/etc/containers/registries.conf
  printf '[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\n[containers]\nlog_driver = "k8s-file"\n' \
    >/etc/containers/containers.conf
  if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi # crun refuses cgroup v1 and v2 side by side
  run_health_checks 2>/dev/null &
  as_user podman system service --time 0 "unix://$SOCKET"
}

await_engine() {
  local deadline=$((SECONDS + 180))
  until as_user timeout 60 docker version >/dev/null 2>&1; do
    if ((SECONDS > deadline)) || ! kill -0 "$1" 2>/dev/null; then
      tail -n 30 "$STATE/engine.log" >&2
      fail "the engine $ENGINE did not start; its last lines are above"
    fi
    sleep 0.2
  done
}

# --- the machine ---------------------------------------------------------------

# Runs as process 1 of the machine. The base image arrives on descriptor 3.
init() {
  umask 022
  cd /
  prepare_files
  add_user
  prepare_network "$ENGINE"
  "run_$ENGINE" </dev/null >"$STATE/engine.log" 2>&1 3<&- &
  await_engine $!
  as_user docker load --quiet <&3 >/dev/null || fail "the image $IMAGE cannot be copied from this machine's engine"
  exec 3<&-
  cd "$ROOT"
  as_user "$@"
}

end_machine() {
  jobs -p | xargs -r kill -KILL 2>/dev/null || true
  for _ in {1..50}; do # a cgroup can be removed once its last process is quite gone
    find /sys/fs/cgroup -depth -type d -regex ".*/$CGROUP\(/.*\)?" -exec rmdir {} + 2>/dev/null && break
    sleep 0.1
  done
}

ENGINE=${1:-}
case $ENGINE in
  docker | userns) PACKAGES=$ROOT/.engines/docker SOCKET=/var/run/docker.sock ;;
  rootless) PACKAGES=$ROOT/.engines/docker SOCKET=$RUNTIME_DIR/docker.sock ;;
  podman) PACKAGES=$ROOT/.engines/podman SOCKET=$RUNTIME_DIR/podman.sock ;;
  *) sed -n '2,/^set/s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" && exit 2 ;;
esac
shift
if (($$ == 1)) && [[ -n ${MACHINE_CGROUP:-} ]]; then
  CGROUP=$MACHINE_CGROUP
  init "$@"
  exit
fi

((EUID == 0)) || fail "only root can start a machine"
bash "$ROOT/tests/engines/fetch.sh" "${PACKAGES##*/}"
CGROUP=votesync-machine-$$
trap end_machine EXIT
# In the background, so that a signal for this script ends the machine at once.
env --default-signal MACHINE_CGROUP=$CGROUP setpriv --pdeathsig KILL \
  unshare --mount --net --pid --ipc --uts --fork --kill-child \
  "$BASH" "$ROOT/tests/engines/machine.sh" "$ENGINE" "$@" <&0 3< <(docker save "$IMAGE") &
wait $!
