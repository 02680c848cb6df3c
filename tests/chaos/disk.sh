#!/usr/bin/env bash
# The disk of an agent's state on a host of the lab: a small file system of its own, which can be full or slow.
# Runs in the host.
set -euo pipefail

readonly FOLDER=/var/lib/muster
readonly BALLAST=$FOLDER/ballast
# On the disk below the mounted one, so that it is still there after a power cut.
readonly IMAGE=$FOLDER/disk
# An agent syncs every change. At this rate, each sync takes half a second.
readonly SLOW_WRITES_PER_S=4

# The control group of what `run` starts. `lab.sh` removes it together with the groups of the host's containers.
group() {
  local parent
  parent=$(sed -n 's/.*"cgroup-parent": "\([^"]*\)".*/\1/p' /etc/docker/daemon.json)
  echo "/sys/fs/cgroup/blkio$parent/agent"
}

limit_writes() { # PER_SECOND; 0 is no limit
  local device
  device=$(stat -c %d "$FOLDER")
  echo "$((device >> 8)):$((device & 255)) $1" >"$(group)/blkio.throttle.write_iops_device"
}

mounted() { grep -q "^/dev/loop[0-9]* $FOLDER " /proc/mounts; }

case ${1:-} in
  mount)
    if mounted; then exit; fi
    if [[ ! -e $IMAGE ]]; then
      truncate -s 64M "$IMAGE"
      mkfs.ext4 -q "$IMAGE"
    fi
    mount -o loop "$IMAGE" "$FOLDER" ;;
  fill)
    # Without its own file system, this would fill the machine's disk.
    if ! mounted; then
      echo "$FOLDER has no file system of its own" >&2
      exit 1
    fi
    dd if=/dev/zero of="$BALLAST" bs=64k status=none 2>/dev/null || true ;;
  clear) rm "$BALLAST" ;;
  run) # COMMAND…
    if [[ -d /sys/fs/cgroup/blkio ]]; then
      mkdir -p "$(group)"
      echo 0 >"$(group)/cgroup.procs"
    fi
    exec "${@:2}" ;;
  slow) limit_writes "$SLOW_WRITES_PER_S" ;;
  fast) limit_writes 0 ;;
  *)
    echo "usage: disk.sh mount | fill | clear | run COMMAND… | slow | fast" >&2
    exit 2 ;;
esac
