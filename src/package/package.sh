#!/usr/bin/env bash
# Builds what users install: the program for each processor, linked statically, and a Debian package of it with the
# service, completions and man pages. Leaves them in `target/package`.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
REPOSITORY=$(realpath "$HERE/../..")
readonly HERE REPOSITORY
readonly OUT=${OUT:-$REPOSITORY/target/package}
readonly CARGO=${CARGO:-cargo}
readonly COMPRESSION=${COMPRESSION:-xz}
# zig compiles and links the C parts for another C library and processor.
readonly TOOLS=(ziglang==0.13.0 cargo-zigbuild==0.20.1)

usage() {
  cat >&2 <<'USAGE'
usage: package.sh COMMAND
  build [ARCHITECTURE…]        build programs and packages for amd64 and arm64, or one of them
  pack PROGRAM ARCHITECTURE    only pack a program that exists; it must run on this machine
USAGE
  exit 2
}

fail() {
  echo "package: $*" >&2
  exit 1
}

target_of() { # ARCHITECTURE
  case $1 in
    amd64) echo x86_64-unknown-linux-musl ;;
    arm64) echo aarch64-unknown-linux-musl ;;
    *) fail "unknown architecture \`$1\`: use amd64 or arm64" ;;
  esac
}

version() { "$CARGO" pkgid --manifest-path "$REPOSITORY/Cargo.toml" -p muster | sed 's/.*[#@]//'; }

install_tools() {
  if [[ -x $OUT/tools/bin/cargo-zigbuild ]]; then return; fi
  python3 -m venv "$OUT/tools" || fail "install python3-venv"
  "$OUT/tools/bin/pip" install --quiet "${TOOLS[@]}"
}

build() { # ARCHITECTURE…
  local architecture target program native=''
  install_tools
  for architecture in "$@"; do
    target=$(target_of "$architecture")
    rustup target add "$target" >/dev/null 2>&1 || true # Without rustup, the distribution provides targets.
    (cd "$REPOSITORY" && PATH=$OUT/tools/bin:$PATH VIRTUAL_ENV=$OUT/tools \
      "$CARGO" zigbuild --profile dist --locked --package muster --target "$target")
    program=$OUT/muster-${target%%-*}
    install -D "$REPOSITORY/target/$target/dist/muster" "$program"
    if "$program" version >/dev/null 2>&1; then native=$program; fi
  done
  [[ -n $native ]] || fail "the package needs a program that runs here: also build for this machine"
  for architecture in "$@"; do
    target=$(target_of "$architecture")
    pack "$OUT/muster-${target%%-*}" "$architecture" "$native"
  done
  (cd "$OUT" && sha256sum muster-* ./*.deb >SHA256SUMS)
  ls -l "$OUT"/muster-* "$OUT"/*.deb
}

# `NATIVE` is the same program built for this machine. It generates the unit, completions and man pages.
pack() { # PROGRAM ARCHITECTURE NATIVE
  local program=$1 architecture=$2 native=${3:-$1} root size
  root=$(mktemp -d)
  # shellcheck disable=SC2064 # The folder is known now.
  trap "rm -rf '$root'" EXIT
  chmod 755 "$root"
  install -D "$program" "$root/usr/bin/muster"
  install -d "$root"/usr/{lib/systemd/system,share/{man/man1,doc/muster}} "$root/DEBIAN" \
    "$root"/usr/share/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
  "$native" agent install --print |
    sed -e "s|$(realpath "$native")|/usr/bin/muster|" -e '/^# Written by/d' >"$root/usr/lib/systemd/system/muster.service"
  "$native" completion bash >"$root/usr/share/bash-completion/completions/muster"
  "$native" completion zsh >"$root/usr/share/zsh/vendor-completions/_muster"
  "$native" completion fish >"$root/usr/share/fish/vendor_completions.d/muster.fish"
  "$native" completion man "$root/usr/share/man/man1" >/dev/null
  gzip --best --no-name "$root"/usr/share/man/man1/*
  # The program contains the libraries of the dashboard.
  cat "$REPOSITORY/LICENSE" "$REPOSITORY"/src/dashboard/page/vendor/LICENSE-* >"$root/usr/share/doc/muster/copyright"
  cp "$HERE"/deb/{postinst,prerm,postrm} "$root/DEBIAN/"
  size=$(du -sk "$root/usr" | cut -f1)
  sed -e "s/@VERSION@/$(version)/" -e "s/@ARCHITECTURE@/$architecture/" -e "s/@SIZE@/$size/" \
    "$HERE/deb/control" >"$root/DEBIAN/control"
  mkdir -p "$OUT"
  dpkg-deb --root-owner-group "-Z$COMPRESSION" --build "$root" "$OUT/muster_$(version)_$architecture.deb" >/dev/null
  rm -rf "$root"
  trap - EXIT
}

case ${1:-} in
  build) if (($# > 1)); then build "${@:2}"; else build amd64 arm64; fi ;;
  pack) (($# == 3)) || usage; pack "$2" "$3" ;;
  *) usage ;;
esac
