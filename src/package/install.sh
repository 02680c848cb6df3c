#!/bin/sh
# Installs the `muster` binary on Linux or macOS, and starts nothing. `make release` fills in the values below.
# Nothing runs before the last line, so an incomplete download of this script changes nothing.
set -eu

VERSION='@VERSION@'
RELEASE_URL='@RELEASE_URL@'
CHECKSUMS='
@CHECKSUMS@
'

usage() {
  cat >&2 <<USAGE
usage: sh install.sh
environment:
  MUSTER_INSTALL_DIR  where to install muster $VERSION (/usr/local/bin)
  MUSTER_RELEASE      URL or folder of the release (${RELEASE_URL:-the folder of this script})
USAGE
  exit 2
}

fail() { # MESSAGE HINT
  printf 'error: %s\n  hint: %s\n' "$1" "$2" >&2
  exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

platform() { uname -sm | sed -e 's/^Linux/linux/' -e 's/^Darwin/macos/' -e 's/arm64$/aarch64/' -e 's/ /-/'; }

fetch() { # URL|FILE
  case $1 in
    *://*)
      if has curl; then curl -fsSL --connect-timeout 30 --speed-time 30 "$1"
      elif has wget; then wget -q -T 30 -O - "$1"
      else fail "neither \`curl\` nor \`wget\` is installed" "install one of them"; fi
      ;;
    *) cat -- "$1" ;;
  esac
}

sha256() {
  if has sha256sum; then sha256sum
  elif has shasum; then shasum -a 256
  else fail "cannot verify the download" "install \`sha256sum\` or \`shasum\`"; fi
}

# Replaces the binary in one step, and only with one that runs. It is tried there because /tmp may be `noexec`.
place() { # FILE FOLDER
  sudo=
  if ! { mkdir -p "$2" 2>/dev/null && [ -w "$2" ]; } && has sudo; then sudo=sudo; fi
  new=$2/.muster.$$
  if $sudo mkdir -p "$2" && $sudo install -m 755 "$1" "$new" && "$new" version --short >/dev/null &&
    [ ! -d "$2/muster" ] && $sudo mv -f "$new" "$2/muster"; then return; fi
  if [ -e "$new" ]; then $sudo rm -f "$new"; fi
  fail "cannot install \`$2/muster\`" "choose another folder with MUSTER_INSTALL_DIR"
}

main() {
  [ $# = 0 ] || usage
  case $VERSION in @*) fail "this script is a template" "use the \`install.sh\` that \`make release\` writes" ;; esac
  name=muster-$VERSION-$(platform)
  expected=$(echo "$CHECKSUMS" | awk -v name="$name" '$2 == name { print $1 }')
  [ -n "$expected" ] || fail "this release has no binary for $(platform)" "see its files for the supported systems"
  release=${MUSTER_RELEASE:-${RELEASE_URL:-$(dirname -- "$0")}}
  origin=${release%/}/$name
  folder=${MUSTER_INSTALL_DIR:-/usr/local/bin}

  download=$(mktemp)
  trap 'rm -f "$download"' EXIT
  trap 'exit 130' HUP INT TERM
  echo "getting $origin" >&2
  fetch "$origin" >"$download" || fail "cannot get \`$origin\`" "set MUSTER_RELEASE to the URL or folder of the release"
  actual=$(sha256 <"$download")
  [ "${actual%% *}" = "$expected" ] ||
    fail "\`$origin\` does not match its checksum" "try again, with the \`install.sh\` of the same release"
  place "$download" "$folder"
  echo "installed muster $VERSION in $folder" >&2
  cmp -s "$(command -v muster)" "$download" || echo "warning: to run it as \`muster\`, put $folder first in PATH" >&2
}

main "$@"
