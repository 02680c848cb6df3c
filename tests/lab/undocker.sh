#!/usr/bin/env bash
# Removes Docker's packages from a lab host that runs systemd (`systemd.sh`), so that a test can install them again. A
# local folder is the host's only package repository.
set -euo pipefail

# Newer releases have Docker's command line in a package of its own.
readonly PACKAGES=(docker.io docker-cli)

usage() {
  cat >&2 <<'USAGE'
usage: undocker.sh COMMAND FOLDER
  fetch    download the packages, on the machine itself
  remove   remove them; runs beside systemd
USAGE
  exit 2
}

is_installed() { [[ $(dpkg-query -W -f '${db:Status-Abbrev}' "$1" 2>/dev/null) == ii* ]]; }

download() { apt-get download -qq -o APT::Sandbox::User=root "$1"; }

fetch() { # FOLDER
  local package file
  cd "$1"
  for package in "${PACKAGES[@]}"; do
    if ! is_installed "$package"; then continue; fi
    download "$package" || { apt-get update -qq && download "$package"; }
  done
  for file in *.deb; do
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' \
      "$file" "$(stat -c %s "$file")" "$(sha256sum "$file" | cut -c -64)"
  done >Packages
}

remove() { # FOLDER
  local layer=/run/lab/layer-usr package
  mkdir -p "$layer/upper" "$layer/work"
  mount -t overlay -o "lowerdir=/usr,upperdir=$layer/upper,workdir=$layer/work" overlay /usr
  mount -t tmpfs -o mode=755 tmpfs /usr/local/bin
  for package in "${PACKAGES[@]}"; do
    if is_installed "$package"; then dpkg --remove --force-depends "$package"; fi
  done
  rm -rf /etc/apt/sources.list /etc/apt/sources.list.d
  echo "deb [trusted=yes] file:$1 ./" >/etc/apt/sources.list
  # The lab already runs a dockerd for this host, outside the namespaces of systemd, because it needs the cgroups there.
  mkdir -p /etc/systemd/system/docker.service.d
  printf '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=\nExecStart=/bin/true\n' \
    >/etc/systemd/system/docker.service.d/lab.conf
  printf '[Socket]\nListenStream=\nListenStream=/run/lab/docker.sock\n' |
    install -D /dev/stdin /etc/systemd/system/docker.socket.d/lab.conf
}

[[ -d ${2:-} ]] || usage
case ${1:-} in
  fetch | remove) "$1" "$2" ;;
  *) usage ;;
esac
