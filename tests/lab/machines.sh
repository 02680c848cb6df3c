#!/usr/bin/env bash
# Boots Debian with its own systemd, Docker, SSH server, ufw and firewalld in namespaces, at native speed. The machines
# share a bridge in a network namespace that has no way out. They use this machine's kernel, without AppArmor,
# and mount the same folder at /mnt/nas. One of them can be a virtual machine instead.
set -euo pipefail

SELF=$(realpath "${BASH_SOURCE[0]}")
LAB=$(realpath -m "$(dirname "$SELF")/../../.lab")
readonly SELF LAB SUITE=trixie NAME=${MUSTER_MACHINES_NAME:-machines}
readonly IMAGE=$LAB/cache/machine-$SUITE STATE=$LAB/$NAME NAMESPACE=muster-$NAME
readonly LAPTOP=$STATE/laptop
# The laptop is .1, and machine N is .1N.
readonly NET=10.88.1
readonly PACKAGES=(systemd-sysv systemd-resolved dbus procps iproute2 openssh-server docker.io docker-cli nftables
  iptables ufw firewalld ca-certificates curl)
readonly VIRTUAL=${MUSTER_MACHINES_VIRTUAL:-} VIRTUAL_PACKAGES=(linux-image-cloud-amd64 udev kmod apparmor)
# Units that would act on the real kernel or on devices.
readonly MASKED=(systemd-binfmt.service proc-sys-fs-binfmt_misc.automount systemd-modules-load.service
  systemd-pstore.service console-getty.service getty-static.service getty@tty1.service systemd-journald-audit.socket
  sys-kernel-{debug,tracing,config}.mount sys-fs-fuse-connections.mount dev-hugepages.mount fstrim.timer
  systemd-random-seed.service)
# Exit code of a process 1 that asks for a reboot in its own namespace.
readonly REBOOTED=129

usage() {
  cat >&2 <<USAGE
usage: machines.sh COMMAND
  image          build the machines' root file system, unless the cache has it
  up N           boot machines 1 to N (at most 9) with fresh disks; machine 1 is m1 at $NET.11
  ssh N [CMD…]   log in to machine N as root
  laptop [CMD…]  run CMD on the machines' network, with its own home folder and SSH key
  reboot N       reboot machine N, and wait until it is back
  kill N         cut the power of machine N
  boot N         boot machine N with its disk
  down           remove the machines and their disks
environment:
  MUSTER_MACHINES_NAME     name of the set of machines (machines)
  MUSTER_MACHINES_VIRTUAL  number of a machine that QEMU emulates, with its own kernel, cgroup v2 and AppArmor
USAGE
  exit 2
}

fail() {
  echo "machines: $*" >&2
  exit 1
}

await() { # WHAT CONDITION…
  local deadline=$((SECONDS + (VIRTUAL ? 600 : 180)))
  until "${@:2}"; do
    ((SECONDS < deadline)) || fail "timed out: $1"
    sleep 0.5
  done
}

# --- the image ----------------------------------------------------------------------------------

# Runs in namespaces of its own, so that no mount or process outlives a failure.
install_system() { # ROOT PACKAGE…
  local root=$1 mirror
  # shellcheck disable=SC2016 # apt expands this.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sort -u | head -n 1)
  [[ -n $mirror ]] || fail "apt knows no Debian mirror; this needs Debian, and \`apt-get update\`"
  debootstrap --variant=minbase "$SUITE" "$root" "$mirror"
  mount -t proc proc "$root/proc"
  printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d"
  cp /etc/hosts "$root/etc/hosts"
  chroot "$root" apt-get update
  DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 chroot "$root" apt-get install -y --no-install-recommends \
    -o DPkg::Options::=--force-unsafe-io "${@:2}"
  chroot "$root" apt-get clean
  chroot "$root" systemctl enable systemd-networkd
  chroot "$root" systemctl disable firewalld apt-daily.timer apt-daily-upgrade.timer
  chroot "$root" systemctl mask "${MASKED[@]}"
  rm -f "$root"/{usr/sbin/policy-rc.d,var/lib/dbus/machine-id}
  : >"$root/etc/machine-id"
  : >"$root/etc/fstab"
}

build_image() { # FOLDER PACKAGE…
  if [[ -d $1 ]]; then return; fi
  rm -rf --one-file-system "$1.new"
  unshare --mount --pid --fork --kill-child --propagation private -- bash "$SELF" __install "$1.new" "${@:2}" \
    >"$1.log" 2>&1 || fail "cannot build the image: $(tail -n 5 "$1.log")"
  mv "$1.new" "$1"
}

# A subshell, which releases the lock before any machine could inherit it.
cmd_image() (
  mkdir -p "$LAB/cache"
  exec 9>"$IMAGE.lock"
  flock 9
  build_image "$IMAGE" "${PACKAGES[@]}"
  if [[ -z $VIRTUAL ]]; then return; fi
  command -v qemu-system-x86_64 >/dev/null || fail "a virtual machine needs the package qemu-system-x86"
  build_image "$IMAGE-virtual" "${PACKAGES[@]}" "${VIRTUAL_PACKAGES[@]}"
)

# --- a machine ----------------------------------------------------------------------------------

cgroup_of() { echo "$(findmnt -n -t cgroup2 -o TARGET | head -n 1)/$NAMESPACE-$1"; }

# Runs a machine until it is off. Each boot gets a new network namespace.
run_machine() { # N
  local n=$1 boot code cgroup
  cgroup=$(cgroup_of "$n")
  for boot in {1..20}; do
    ip netns add "$NAMESPACE-$n"
    ip -n "$NAMESPACE" link add "m$n-$boot" type veth \
      peer name eth0 address "02:4d:75:01:00:0$n" netns "$NAMESPACE-$n"
    ip -n "$NAMESPACE" link set "m$n-$boot" master lan up
    mkdir "$cgroup/boot"
    code=0
    (
      echo 0 >"$cgroup/boot/cgroup.procs"
      exec nsenter --net="/run/netns/$NAMESPACE-$n" unshare --cgroup --mount --pid --uts --ipc --fork --kill-child \
        --propagation private -- bash "$SELF" __init "$n"
    ) || code=$?
    await "the processes of m$n end" grep -qx 'populated 0' "$cgroup/boot/cgroup.events"
    ip -n "$NAMESPACE" link delete "m$n-$boot"
    ip netns delete "$NAMESPACE-$n"
    find "$cgroup/boot" -depth -type d -delete
    ((code == REBOOTED)) || break
  done
  rmdir "$cgroup"
}

# The same for the virtual machine.
run_virtual() { # N
  local n=$1 disk=$STATE/m$1 image=$IMAGE-virtual cgroup
  cgroup=$(cgroup_of "$n")
  if [[ ! -e $disk/raw ]]; then
    unshare --mount sh -c 'mount -t overlay overlay -o "lowerdir=$1/upper:$2" "$1/root" &&
      mkfs.ext4 -q -d "$1/root" "$1/raw" 8G' sh "$disk" "$image"
    ip -n "$NAMESPACE" tuntap add "tap$n" mode tap
    ip -n "$NAMESPACE" link set "tap$n" master lan up
  fi
  (
    echo 0 >"$cgroup/cgroup.procs"
    exec nsenter --net="/run/netns/$NAMESPACE" qemu-system-x86_64 -accel tcg -cpu Westmere -m 1024 -nodefaults \
      -display none -serial stdio -kernel "$image/vmlinuz" -initrd "$image/initrd.img" \
      -append 'root=/dev/vda rw console=ttyS0 quiet mitigations=off net.ifnames=0' \
      -drive "file=$disk/raw,format=raw,if=virtio" -device virtio-rng-pci \
      -netdev "tap,id=lan,ifname=tap$n,script=no,downscript=no" -device virtio-net-pci,netdev=lan
  ) || true
  rmdir "$cgroup"
}

# Mounts the machine's file systems, and becomes its systemd.
init_machine() { # N
  local disk=$STATE/m$1 device
  local root=$disk/root
  mount -t overlay overlay -o "lowerdir=$IMAGE,upperdir=$disk/upper,workdir=$disk/work" "$root"
  # Docker's layers cannot be on an overlay.
  mkdir -p "$root"/{var/lib/docker,mnt/nas,.old}
  mount --bind "$disk/docker" "$root/var/lib/docker"
  mount --bind "$disk/home" "$root/home"
  mount --bind "$STATE/nas" "$root/mnt/nas"
  # Only the settings of its own network namespace are writable.
  mount -t proc proc "$root/proc"
  mount --bind "$root/proc/sys/net" "$root/proc/sys/net"
  mount --rbind "$root/proc/sys" "$root/proc/sys"
  mount -o remount,bind,ro "$root/proc/sys"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  mount -t tmpfs -o mode=755 tmpfs "$root/dev"
  mkdir "$root"/dev/{net,shm,pts}
  for device in null zero full random urandom tty net/tun; do cp -a "/dev/$device" "$root/dev/$device"; done
  mount -t devpts -o newinstance,ptmxmode=0666,gid=5 devpts "$root/dev/pts"
  ln -s pts/ptmx "$root/dev/ptmx"
  cat /proc/sys/kernel/random/uuid >"$root/dev/boot_id"
  mount --bind "$root/dev/boot_id" "$root/proc/sys/kernel/random/boot_id"
  cd "$root"
  pivot_root . .old
  umount -l /.old
  exec setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-syslog,-mac_admin \
    env -i container=lxc /usr/lib/systemd/systemd
}

create_disk() { # N
  local n=$1 upper=$STATE/m$1/upper
  mkdir -p "$STATE/m$n"/{work,root,docker,home} "$upper/etc/systemd/network"
  echo "m$n" >"$upper/etc/hostname"
  printf '127.0.0.1 localhost\n::1 localhost\n%s m%s\n' "$NET.1$n" "$n" >"$upper/etc/hosts"
  printf '[Match]\nName=eth0\n[Network]\nAddress=%s/24\nGateway=%s\n' "$NET.1$n" "$NET.1" \
    >"$upper/etc/systemd/network/lan.network"
  install -d -m 700 "$upper/root" "$upper/root/.ssh"
  install -m 600 "$LAPTOP/.ssh/id_ed25519.pub" "$upper/root/.ssh/authorized_keys"
}

is_off() { [[ ! -d $(cgroup_of "$1") ]]; }

power_on() { # N
  is_off "$1" || fail "m$1 is already running"
  mkdir "$(cgroup_of "$1")"
  setsid --fork bash "$SELF" __run "$1" </dev/null >>"$STATE/m$1/console.log" 2>&1
}

is_up() { cmd_ssh "$1" 'test ! -e /run/rebooting && docker version' >/dev/null 2>&1; }

cmd_boot() { # N
  power_on "$1"
  await "m$1 boots; see $STATE/m$1/console.log" is_up "$1"
}

cmd_kill() { # N
  if is_off "$1"; then return; fi
  echo 1 >"$(cgroup_of "$1")/cgroup.kill"
  await "m$1 is off" is_off "$1"
}

cmd_reboot() { # N
  # A file in memory marks this boot.
  cmd_ssh "$1" 'touch /run/rebooting && systemd-run --quiet --on-active=0.1 systemctl reboot'
  await "m$1 reboots" is_up "$1"
}

# --- the laptop ---------------------------------------------------------------------------------

create_laptop() {
  ip netns add "$NAMESPACE"
  ip -n "$NAMESPACE" link set lo up
  ip -n "$NAMESPACE" link add lan address 02:4d:75:01:00:ff up type bridge
  ip -n "$NAMESPACE" address add "$NET.1/24" dev lan
  mkdir -p "$LAPTOP"/{.ssh,bin}
  ssh-keygen -q -t ed25519 -N '' -C laptop -f "$LAPTOP/.ssh/id_ed25519"
  printf '%s\n' "IdentityFile $LAPTOP/.ssh/id_ed25519" 'IdentitiesOnly yes' 'StrictHostKeyChecking no' \
    'UserKnownHostsFile /dev/null' 'LogLevel ERROR' 'ConnectTimeout 20' 'ServerAliveInterval 15' \
    >"$LAPTOP/.ssh/config"
  # `ssh` ignores HOME.
  printf '#!/bin/sh\nexec %s -F "%s" "$@"\n' "$(command -v ssh)" "$LAPTOP/.ssh/config" |
    install -m 755 /dev/stdin "$LAPTOP/bin/ssh"
}

cmd_laptop() {
  nsenter --net="/run/netns/$NAMESPACE" env -u XDG_CONFIG_HOME HOME="$LAPTOP" PATH="$LAPTOP/bin:$PATH" "${@:-bash}"
}

cmd_ssh() { cmd_laptop ssh "root@$NET.1$1" "${@:2}"; }

cmd_up() { # N
  local n
  [[ ! -e /run/netns/$NAMESPACE ]] || fail "machines already exist; run \`machines.sh down\` first"
  cmd_image
  rm -rf --one-file-system "$STATE"
  create_laptop
  mkdir "$STATE/nas"
  for ((n = 1; n <= $1; n++)); do
    create_disk "$n"
    power_on "$n"
  done
  for ((n = 1; n <= $1; n++)); do await "m$n boots; see $STATE/m$n/console.log" is_up "$n"; done
}

cmd_down() {
  local n
  for n in {1..9}; do cmd_kill "$n"; done
  if [[ -e /run/netns/$NAMESPACE ]]; then ip netns delete "$NAMESPACE"; fi
  rm -rf --one-file-system "$STATE"
}

((EUID == 0)) || fail "machines need root"
case ${1:-} in
  image | laptop | down) "cmd_$1" "${@:2}" ;;
  up | ssh | reboot | kill | boot) [[ ${2:-} == [1-9] ]] || usage; "cmd_$1" "${@:2}" ;;
  __install) install_system "${@:2}" ;;
  __run) if [[ $2 == "$VIRTUAL" ]]; then run_virtual "$2"; else run_machine "$2"; fi ;;
  __init) init_machine "$2" ;;
  *) usage ;;
esac
