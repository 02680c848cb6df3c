#!/usr/bin/env bash
# Runs the hosts of the lab (lab.sh) with another Docker Engine than the machine's, taken from Debian's
# packages. Nothing is installed on the machine.
#
# An engine is a directory with dockerd, containerd, runc, docker, iptables, nft and their libraries.
# `run` puts a wrapper named `dockerd` first in the path, where lab.sh finds it. In each host it mounts
# the engine over /usr and then executes the real dockerd.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
CACHE=$(realpath -m "${MUSTER_ENGINE_CACHE:-$HERE/../../.lab/cache/engines}")
readonly HERE CACHE
# Debian suites to look for a version in, first one first. All but the stable ones move on.
declare -rA SUITES=([26]=trixie [28]="sid forky")
# Extracted together with every library they depend on.
readonly PROGRAMS=(docker.io docker-cli docker-buildx containerd runc tini iptables nftables)

usage() {
  cat >&2 <<USAGE
usage: engine.sh COMMAND
  check             can engines be fetched here? if not, says why and exits 1
  fetch VERSION     download an engine into the cache: $(versions)
  run ENGINE CMD…   run CMD (lab.sh, cargo test, …) so that the hosts it starts have ENGINE: a
                    VERSION, or VERSION-containerd for the containerd image store
environment: MUSTER_ENGINE_CACHE (.lab/cache/engines)
USAGE
  exit 2
}

fail() {
  echo "engine: $*" >&2
  exit 1
}

versions() { printf '%s\n' "${!SUITES[@]}" | sort -n | paste -sd ' '; }

# --- packages -----------------------------------------------------------------------------------

os_release() { (. /etc/os-release && echo "${!1}"); }

# The Debian mirror that apt uses on this machine.
mirror() {
  # shellcheck disable=SC2016 # apt expands these.
  apt-get indextargets --format '$(REPO_URI) $(RELEASE)' 'Created-By: Packages' |
    awk -v suite="$(os_release VERSION_CODENAME)" '$2 == suite { print $1; exit }'
}

# Prints why engines cannot be fetched here; prints nothing when they can.
obstacle() {
  if ((EUID != 0)); then echo "fetching an engine needs root"; return; fi
  if ! command -v apt-get >/dev/null || [[ $(os_release ID) != debian ]]; then
    echo "engines come from Debian's packages, and this machine does not run Debian"
    return
  fi
  if [[ -z $(mirror) ]]; then echo "apt does not know its mirror: run \`apt-get update\`"; fi
}

cmd_check() {
  local why
  why=$(obstacle)
  if [[ -n $why ]]; then
    echo "$why"
    exit 1
  fi
}

# Sets up an apt in DIRECTORY with the machine's mirror, proxy and keys, but with another suite and no
# installed packages.
prepare_apt() { # DIRECTORY SUITE
  mkdir -p "$1"/{state/lists/partial,cache/archives/partial}
  touch "$1/status"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) $2 main" >"$1/sources.list"
  {
    apt-config dump | grep '^Acquire::' || true
    cat <<CONF
Dir::Etc::main "/dev/null";
Dir::Etc::Parts "/dev/null";
Dir::Etc::SourceList "$1/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::Etc::Preferences "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
Dir::State "$1/state";
Dir::State::status "$1/status";
Dir::Cache "$1/cache";
APT::Sandbox::User "root";
APT::Install-Recommends "false";
CONF
  } >"$1/apt.conf"
}

# Downloads the packages of VERSION into DIRECTORY from the first suite that has it.
download() { # DIRECTORY VERSION
  local suite found others=()
  for suite in ${SUITES[$2]}; do
    prepare_apt "$1/$suite" "$suite"
    found=$(
      export APT_CONFIG=$1/$suite/apt.conf
      apt-get update -qq
      apt-cache policy docker.io | awk '$1 == "Candidate:" { print $2 }'
    )
    if [[ $found == "$2".* ]]; then
      APT_CONFIG=$1/$suite/apt.conf apt-get install -qq -y --download-only "${PROGRAMS[@]}"
      mv "$1/$suite/cache/archives" "$1/packages"
      return
    fi
    others+=("$suite has ${found//[()]/}")
  done
  fail "Debian has no Docker $2 any more ($(printf '%s, ' "${others[@]}" | sed 's/, $//')):" \
    "change SUITES in tests/lab/engine.sh"
}

cmd_fetch() { # VERSION
  local engine=$CACHE/${1:-} work archive name why
  [[ -n ${SUITES[${1:-none}]:-} ]] || usage
  mkdir -p "$CACHE"
  exec 8>"$CACHE/lock"
  flock 8
  if [[ -d $engine ]]; then return; fi
  why=$(obstacle)
  [[ -z $why ]] || fail "$why"
  work=$(mktemp -d "$CACHE/.work.XXXXXX")
  # shellcheck disable=SC2064 # `work` is local and gone when the trap runs.
  trap "rm -rf '$work'" EXIT
  echo "engine: downloading Docker $1 from Debian's packages" >&2
  download "$work" "$1"
  for archive in "$work"/packages/*.deb; do
    name=$(dpkg-deb -f "$archive" Package)
    if [[ $name == lib* || " ${PROGRAMS[*]} " == *" $name "* ]]; then
      dpkg-deb -x "$archive" "$work/engine"
    fi
  done
  # Alternatives, which only an installation sets up. Without them the machine's would be used.
  for name in {iptables,ip6tables}{,-save,-restore}; do
    ln -sf xtables-nft-multi "$work/engine/usr/sbin/$name"
  done
  rm -rf "$work"/engine/{etc,var} "$work"/engine/usr/share/{doc,man,info,locale,lintian}
  write_wrapper "$work/engine/wrapper"
  write_wrapper "$work/engine/wrapper-containerd"
  mv "$work/engine" "$engine"
}

# --- hosts --------------------------------------------------------------------------------------

# lab.sh starts dockerd with an empty environment, so the wrapper reads the image store from the name
# of its directory.
write_wrapper() { # DIRECTORY
  mkdir "$1"
  ln -s /usr/bin/docker "$1/docker" # There may be another one in /usr/local/bin.
  cat >"$1/dockerd" <<'WRAPPER'
#!/bin/bash
# Written by tests/lab/engine.sh. Runs in a host of the lab in place of the machine's dockerd.
set -eu
directory=$(dirname "$(realpath "$0")")
# Outside of the lab this would replace /usr of the machine.
[[ -d /run/lab ]] || { echo "dockerd: not in a host of the lab" >&2; exit 1; }
# Remove the engine that the host had before. Programs that still run keep their files.
while grep -q '^muster-engine /usr ' /proc/mounts; do umount -l /usr; done
mount -t overlay -o "lowerdir=${directory%/*}/usr:/usr" muster-engine /usr
containerd=false
if [[ $directory == *-containerd ]]; then containerd=true; fi
# lab.sh writes the file when the host boots, so it may hold what an earlier start has added.
sed -i -e 's/ "features": {[^}]*},//' \
  -e "0,/{/s//{ \"features\": { \"containerd-snapshotter\": $containerd },/" /etc/docker/daemon.json
export PATH=/usr/sbin:/usr/bin
exec /usr/sbin/dockerd "$@"
WRAPPER
  chmod +x "$1/dockerd"
}

cmd_run() { # ENGINE CMD…
  (($# >= 2)) || usage
  local version=${1%-containerd}
  # In a shell of its own, as its trap must run before CMD takes the place of this one.
  ("$0" fetch "$version") || exit 1
  export PATH=$CACHE/$version/wrapper${1#"$version"}:$PATH
  exec "${@:2}"
}

main() {
  local command=${1:-}
  shift || true
  case $command in
    check | fetch | run) "cmd_$command" "$@" ;;
    *) usage ;;
  esac
}

main "$@"
