#!/usr/bin/env bash
# Runs systemd in a host of the lab, as process 1 of namespaces of its own. It has the units that a service needs and
# those that an administrator installs there, none of the machine's. Runs in the host.
set -euo pipefail

SELF=$(realpath "${BASH_SOURCE[0]}")
readonly SELF
readonly INSTALLED=/etc/systemd/system SHIPPED=/usr/lib/systemd/system
readonly TARGETS=(sysinit local-fs swap sockets timers paths slices basic network network-online multi-user shutdown
  umount)
readonly PID_FILE=/run/lab/systemd.pid

usage() {
  cat >&2 <<'USAGE'
usage: systemd.sh COMMAND
  start FOLDER   become systemd; FOLDER holds what is installed in /etc/systemd/system, so it outlives a power cut
  run CMD…       run CMD beside it: `systemctl`, for example
USAGE
  exit 2
}

# Process 1 of the namespaces, as the host sees it.
process() { cat "/proc/$(<"$PID_FILE")/task/$(<"$PID_FILE")/children"; }

start() { # FOLDER
  local parent group
  # systemd makes a group for each service. With a namespace, it sees only those below its own.
  parent=$(sed -n 's/.*"cgroup-parent": "\([^"]*\)".*/\1/p' /etc/docker/daemon.json)
  group=/sys/fs/cgroup$parent/systemd
  if [[ -d /sys/fs/cgroup/systemd ]]; then group=/sys/fs/cgroup/systemd$parent/systemd; fi
  mkdir -p "$group"
  echo 0 >"$group/cgroup.procs"
  echo $$ >"$PID_FILE"
  exec unshare --cgroup --mount --pid --fork --kill-child --propagation private -- bash "$SELF" __init "$1"
}

init() { # FOLDER
  local setting
  mount -t proc proc /proc
  # It would raise limits of the whole machine there.
  for setting in fs kernel; do
    mount --bind "/proc/sys/$setting" "/proc/sys/$setting"
    mount -o remount,bind,ro "/proc/sys/$setting"
  done
  private_cgroups
  private_devices
  private_units
  # What tests install there must not reach the machine.
  mount -t tmpfs -o mode=755 tmpfs /usr/local/bin
  mount --bind "$1" "$INSTALLED"
  exec env -i PATH="$PATH" container=lab /usr/lib/systemd/systemd --unit=multi-user.target
}

private_cgroups() {
  if [[ ! -d /sys/fs/cgroup/systemd ]]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    return
  fi
  mount -t tmpfs tmpfs /sys/fs/cgroup
  mkdir /sys/fs/cgroup/systemd
  mount -t cgroup -o none,name=systemd cgroup /sys/fs/cgroup/systemd
}

# Without the machine's disks and its console.
private_devices() {
  local devices device
  devices=$(mktemp -d)
  mount -t tmpfs -o mode=755 tmpfs "$devices"
  mkdir "$devices"/{net,shm}
  for device in null zero full random urandom tty net/tun; do cp -a "/dev/$device" "$devices/$device"; done
  mount --move "$devices" /dev
  rmdir "$devices"
}

private_units() {
  local units target
  units=$(mktemp -d)
  mount -t tmpfs tmpfs "$units"
  for target in "${TARGETS[@]}"; do cp "$SHIPPED/$target.target" "$units/"; done
  mount --move "$units" "$SHIPPED"
  rmdir "$units"
  # They make units of the machine's disks and terminals.
  mount -t tmpfs tmpfs /usr/lib/systemd/system-generators
}

case ${1:-} in
  start) [[ -d ${2:-} ]] || usage; start "$2" ;;
  run) (($# >= 2)) || usage; exec nsenter --target "$(process | tr -d ' ')" --pid --mount --cgroup -- "${@:2}" ;;
  __init) init "$2" ;;
  *) usage ;;
esac
