# shellcheck shell=bash
# Further disks of lab hosts, and their faults. Part of lab.sh, which sources it.
#
# A disk is ext4 on a loop device, and is named by its mount point. Unlike a host's other folders, it loses what was not
# synced when the power is cut.

readonly DISK_MEGABYTES=64

disk_path() { # HOST MOUNT_POINT; the stem of the disk's files
  echo "$STATE/$1/disks/${2//\//+}"
}

# Prints the mount points of a host's disks that are plugged in, parents first.
plugged_disks() { # HOST
  local file name
  for file in "$STATE/$1"/disks/*.plugged; do
    name=$(basename "$file" .plugged)
    if [[ -e $file ]]; then echo "${name//+//}"; fi
  done | sort
}

is_detached() { [[ -z $(losetup --associated "$1.img") ]]; } # STEM

# The kernel releases a loop device some time after its last user is gone. Until then, a new mount would get the old,
# failed file system.
await_detached() { # STEM
  wait_for 60 is_detached "$1" || fail "\`$1.img\` is still in use"
}

is_mounted() { # HOST MOUNT_POINT
  init_pid "$1" >/dev/null && [[ -e $(disk_path "$1" "$2").plugged ]]
}

mount_disk() { # HOST MOUNT_POINT
  local disk
  disk=$(disk_path "$1" "$2")
  await_detached "$disk"
  # shellcheck disable=SC2016 # The inner shell expands these.
  enter "$1" 'mkdir -p "$2" && mount -o loop,errors=remount-ro "$1" "$2"' "$disk.img" "$2"
}

# Makes all further access fail, and discards what is not on the disk yet: EXT4_IOC_SHUTDOWN with NOLOGFLUSH.
shut_down_disk() { # HOST MOUNT_POINT
  # Processes that wait for a stalled disk cannot be killed.
  cmd_exec "$1" fsfreeze --unfreeze "$2" 2>/dev/null || true
  cmd_exec "$1" python3 -c 'import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack("I", 2))' "$2"
}

mount_disks() { # HOST
  local at
  plugged_disks "$1" | while read -r at; do mount_disk "$1" "$at"; done
}

shut_down_disks() { # HOST
  local at
  init_pid "$1" >/dev/null || return 0
  plugged_disks "$1" | tac | while read -r at; do
    # Only ever a disk of ours: if somebody has unmounted it, the path is on the machine's own.
    if is_ours "$1" "$at"; then shut_down_disk "$1" "$at"; fi
  done
}

is_ours() { # HOST MOUNT_POINT
  local device
  device=$(loop_device "$1" "$2")
  [[ -n $device && $(cmd_exec "$1" stat -c %d "$2" 2>/dev/null) == "$(stat -c %r "$device")" ]]
}

loop_device() { # HOST MOUNT_POINT
  losetup --noheadings --output NAME --associated "$(disk_path "$1" "$2").img"
}

format_disk() { # STEM
  mkfs.ext4 -q -F -m 0 -b 4096 -I 256 "$1.img"
}

cmd_disk() { # HOST MOUNT_POINT ACTION [MEGABYTES]
  (($# >= 3)) || usage
  need_host "$1"
  local host=$1 at=$2 action=$3 disk
  [[ $at =~ ^(/[A-Za-z0-9_-][A-Za-z0-9._-]*)+$ ]] || fail "\`$at\` cannot be a mount point"
  disk=$(disk_path "$host" "$at")
  [[ $action == add || -e $disk.img ]] || fail "\`$host\` has no disk \`$at\`"
  case $action in
    fill | free | read-only | stall | resume) is_ours "$host" "$at" || fail "\`$at\` is not mounted on \`$host\`" ;;
    wipe | revert)
      ! is_mounted "$host" "$at" || fail "unplug \`$at\` first, or switch \`$host\` off"
      await_detached "$disk" ;;
  esac
  case $action in
    add)
      [[ ! -e $disk.img ]] || fail "\`$host\` already has a disk \`$at\`"
      mkdir -p "$(dirname "$disk")"
      truncate --size "${4:-$DISK_MEGABYTES}M" "$disk.img"
      format_disk "$disk"
      cmd_disk "$host" "$at" plug ;;
    plug)
      if init_pid "$host" >/dev/null && [[ ! -e $disk.plugged ]]; then mount_disk "$host" "$at"; fi
      touch "$disk.plugged" ;;
    unplug)
      if is_mounted "$host" "$at" && is_ours "$host" "$at"; then
        shut_down_disk "$host" "$at"
        cmd_exec "$host" umount --lazy "$at"
      fi
      rm -f "$disk.plugged" ;;
    # `dd` ends with an error once the disk is full.
    fill) cmd_exec "$host" dd if=/dev/zero of="$at/.lab-filler" bs=4k conv=fsync status=none 2>/dev/null || true ;;
    free) cmd_exec "$host" rm -f "$at/.lab-filler" ;;
    read-only) echo lab >"/sys/fs/ext4/$(basename "$(loop_device "$host" "$at")")/trigger_fs_error" ;;
    stall) cmd_exec "$host" fsfreeze --freeze "$at" ;;
    resume) cmd_exec "$host" fsfreeze --unfreeze "$at" ;;
    wipe) format_disk "$disk" ;;
    save)
      if is_ours "$host" "$at"; then cmd_exec "$host" fsfreeze --freeze "$at"; fi
      cp --sparse=always "$disk.img" "$disk.saved" || true
      if is_ours "$host" "$at"; then cmd_exec "$host" fsfreeze --unfreeze "$at"; fi
      [[ -e $disk.saved ]] ;;
    revert) cp --sparse=always "$disk.saved" "$disk.img" ;;
    *) usage ;;
  esac
}
