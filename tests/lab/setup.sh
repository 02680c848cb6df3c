#!/usr/bin/env bash
# Installs what building and testing muster need and this machine lacks, from the distribution's own
# packages. Prints each package before it is installed; says so in one line when nothing is missing.
# The Python packages of the browser tests come from PyPI, and go into target/dashboard-tools.
# Never starts a service: the lab runs Docker Engines of its own, away from the machine's.
set -euo pipefail

# Command and the package that brings it on Debian and Ubuntu, in the order of installation.
NEEDS=(
  cc:gcc make:make curl:curl git:git
  ip:iproute2 iptables:iptables nft:nftables
  unshare:util-linux nsenter:util-linux setsid:util-linux flock:util-linux
  dockerd:docker.io containerd:containerd runc:runc docker:docker.io
  mkfs.ext4:e2fsprogs losetup:mount debootstrap:debootstrap strace:strace docker-registry:docker-registry pebble:pebble
  bindfs:bindfs rsync:rsync sshd:openssh-server openssl:openssl
  miniupnpd:miniupnpd-nftables pip3:python3-pip caddy:caddy systemctl:systemd faketime:faketime
  lego:lego knotd:knot dnsmasq:dnsmasq-base dig:bind9-dnsutils bzip2:bzip2 rpmbuild:rpm haproxy:haproxy
)
readonly POLICY=/usr/sbin/policy-rc.d
REPOSITORY=$(realpath "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../..")
readonly REPOSITORY
readonly TOOLS=$REPOSITORY/target/dashboard-tools REQUIREMENTS=$REPOSITORY/tests/dashboard/requirements.txt

usage() {
  cat >&2 <<'USAGE'
usage: setup.sh [--check | --virtual]
  (nothing)   install what is missing
  --virtual   also QEMU, for the virtual machine of `make test-machines`
  --check     only say what is missing; exit 1 when something is
USAGE
  exit 2
}

fail() {
  echo "setup: $*" >&2
  exit 1
}

# Tools of the system may lie outside the path of a plain shell.
PATH=$PATH:/usr/sbin:/sbin

is_there() { command -v "$1" >/dev/null; }

# The keys with which `debootstrap` checks the distribution's packages; rarely missing.
keyring_package() {
  local id
  id=$(. /etc/os-release 2>/dev/null && echo "${ID:-}")
  case $id in
    debian) [[ -e /usr/share/keyrings/debian-archive-keyring.gpg ]] || echo debian-archive-keyring ;;
    ubuntu) [[ -e /usr/share/keyrings/ubuntu-archive-keyring.gpg ]] || echo ubuntu-keyring ;;
  esac
}

# Ubuntu only has Chromium as a snap, which needs a running service. There the browser test says what is missing.
browser_packages() {
  if ! is_there chromium && grep -qx ID=debian /etc/os-release 2>/dev/null; then echo chromium; fi
  python3 -c 'import ensurepip' 2>/dev/null || echo python3-venv
  /usr/bin/python3 -c 'import docker' 2>/dev/null || echo python3-docker
}

has_tools() { cmp -s "$REQUIREMENTS" "$TOOLS/requirements.txt"; }

# Only one test needs them, so a machine that cannot reach PyPI still runs the demo and the other tests.
install_tools() {
  if has_tools; then return; fi
  echo "setup: installing the packages of tests/dashboard/requirements.txt into target/dashboard-tools"
  if python3 -m venv --clear "$TOOLS" &&
    "$TOOLS/bin/pip" install --quiet --disable-pip-version-check --requirement "$REQUIREMENTS"; then
    cp "$REQUIREMENTS" "$TOOLS/requirements.txt"
  else
    rm -rf "$TOOLS"
    echo "setup: cannot install them, so the browser test of the dashboard will fail" >&2
  fi
}

# One package a line, each once.
missing_packages() {
  local need
  {
    for need in "${NEEDS[@]}"; do
      if ! is_there "${need%%:*}"; then echo "${need#*:}"; fi
    done
    keyring_package
    browser_packages
  } | awk '!seen[$0]++'
}

is_installed() { [[ $(dpkg-query -W -f '${db:Status-Abbrev}' "$1" 2>/dev/null) == ii* ]]; }

# Newer releases have Docker's command line in a package of its own.
package_for() { # PACKAGE
  if [[ $1 == docker.io ]] && is_installed docker.io; then echo docker-cli; else echo "$1"; fi
}

refresh_lists() {
  # Lists older than a day may name packages that the mirror no longer has.
  if [[ -n $(find /var/lib/apt/lists -name '*Packages*' -mmin -1440 2>/dev/null | head -n 1) ]]; then return; fi
  echo "setup: reading the package lists (apt-get update)"
  apt-get update -qq || fail "\`apt-get update\` failed"
}

install_package() { # PACKAGE
  local package
  package=$(package_for "$1")
  if is_installed "$package"; then return; fi # Another one brought it.
  echo "setup: installing $package (apt-get install --no-install-recommends $package)"
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
    -o Dpkg::Use-Pty=false -o DPkg::Lock::Timeout=120 "$package" >"$LOG" 2>&1 </dev/null ||
    fail "\`apt-get install $package\` failed: $(tail -n 5 "$LOG")"
}

# While packages are installed, nothing they bring is started: a dockerd of the machine would add a
# bridge and firewall rules to it, which nobody asked for.
hold_services() {
  LOG=$(mktemp)
  trap 'rm -f "$LOG"; [[ -z ${HELD:-} ]] || rm -f "$POLICY"' EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM
  if [[ ! -e $POLICY ]]; then
    HELD=1
    printf '#!/bin/sh\nexit 101\n' >"$POLICY"
    chmod +x "$POLICY"
  fi
}

check_rust() {
  is_there cargo || fail "no \`cargo\` in the path; install Rust first: https://rustup.rs"
}

main() {
  local packages package
  case ${1:-} in
    '' | --check) ;;
    --virtual) NEEDS+=(qemu-system-x86_64:qemu-system-x86) ;;
    *) usage ;;
  esac
  check_rust
  [[ $(uname -s) == Linux ]] || fail "the lab needs Linux; \`make check\` runs everything else"
  packages=$(missing_packages)
  if [[ -z $packages ]] && has_tools; then
    echo "setup: everything is there, nothing to install"
    return
  fi
  if [[ ${1:-} == --check ]]; then
    packages=${packages:-those of tests/dashboard/requirements.txt}
    fail "missing packages: ${packages//$'\n'/ }"
  fi
  if [[ -z $packages ]]; then
    install_tools
    return
  fi
  is_there apt-get || fail "install these yourself (there is no apt here): ${packages//$'\n'/ }"
  ((EUID == 0)) || fail "installing needs root, missing are: ${packages//$'\n'/ }"
  hold_services
  refresh_lists
  for package in $packages; do install_package "$package"; done
  packages=$(missing_packages)
  for package in $packages; do install_package "$package"; done # `docker-cli`, where it is apart.
  packages=$(missing_packages)
  [[ -z $packages ]] || fail "installed, yet still missing: ${packages//$'\n'/ }"
  install_tools
  echo "setup: done"
}

main "$@"
