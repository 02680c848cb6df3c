#!/usr/bin/env bash
# Builds what users install: binaries, packages with the service, completions and man pages, and whole releases.
# Publishes nothing.
set -euo pipefail
shopt -s inherit_errexit
umask 022

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
REPOSITORY=$(realpath "$HERE/../..")
OUT=$(realpath -m "${OUT:-$REPOSITORY/target/package}")
VERSION=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"$/\1/p' "$REPOSITORY/Cargo.toml")
readonly HERE REPOSITORY OUT VERSION
readonly CARGO=${CARGO:-cargo} COMPRESSION=${COMPRESSION:-xz} PREBUILT=${PREBUILT:-} RELEASE_URL=${RELEASE_URL:-}
# zig compiles and links the C parts for another C library and processor.
readonly TOOLS=(ziglang==0.13.0 cargo-zigbuild==0.24.1)
readonly NEEDS_SDK="needs Apple's SDK in SDKROOT, or a binary from a Mac in PREBUILT"
declare -rA TARGETS=(
  [linux-x86_64]=x86_64-unknown-linux-musl [linux-aarch64]=aarch64-unknown-linux-musl
  [macos-x86_64]=x86_64-apple-darwin [macos-aarch64]=aarch64-apple-darwin [windows-x86_64]=x86_64-pc-windows-gnu
)
declare -rA DEBIAN_NAMES=([x86_64]=amd64 [aarch64]=arm64) PROCESSORS=([amd64]=x86_64 [arm64]=aarch64)

usage() {
  cat >&2 <<USAGE
usage: package.sh COMMAND
  release [PLATFORM…]          build a release in OUT/release, for all or some of:
                               ${!TARGETS[*]}
  build [ARCHITECTURE…]        build only binaries and Debian packages, for amd64 and arm64 or one of them
  binary                       build only the binary for this machine
  pack PROGRAM ARCHITECTURE    only pack a program that exists; it must run on this machine
  tools                        install zig and cargo-zigbuild, and print their virtual environment
  version                      print the version
environment:
  OUT          output folder (target/package)
  RELEASE_URL  where the files of this release will be published
  PREBUILT     folder with binaries that need no build, named after their platforms
  SDKROOT      Apple's SDK, to build for macOS
  STRIP        what to strip from binaries: symbols or none
  COMPRESSION  of packages: xz or none
USAGE
  exit 2
}

fail() {
  echo "package: $*" >&2
  exit 1
}

# --- binaries -----------------------------------------------------------------------------------

install_tools() {
  if cmp -s "$OUT/tools/versions" - <<<"${TOOLS[*]}"; then return; fi
  python3 -m venv --clear "$OUT/tools" || fail "install python3-venv"
  "$OUT/tools/bin/pip" install --quiet --disable-pip-version-check "${TOOLS[@]}"
  echo "${TOOLS[*]}" >"$OUT/tools/versions"
}

is_prebuilt() { [[ -n $PREBUILT && -f $PREBUILT/$1 ]]; } # PLATFORM

can_build() { [[ $1 != macos-* || -d ${SDKROOT:-} ]] || is_prebuilt "$1"; } # PLATFORM

suffix_of() { if [[ $1 == windows-* ]]; then echo .exe; fi; } # PLATFORM

compile() { # PLATFORM FILE
  local target=${TARGETS[$1]} flags=(-C "strip=${STRIP:-symbols}")
  if is_prebuilt "$1"; then
    install "$PREBUILT/$1" "$2"
    return
  fi
  install_tools
  rustup target add "$target" >/dev/null 2>&1 || true # Without rustup, the distribution provides targets.
  if [[ $1 == linux-* ]]; then flags+=(-C "link-arg=-Wl,-T,$HERE/hot-text.ld"); fi
  (
    cd "$REPOSITORY"
    PATH=$OUT/tools/bin:$PATH VIRTUAL_ENV=$OUT/tools MUSTER_DEFAULT_RELEASE=$RELEASE_URL \
      cargo-zigbuild rustc --profile dist --locked --package muster --bin muster --target "$target" -- "${flags[@]}"
    install "${CARGO_TARGET_DIR:-target}/$target/dist/muster$(suffix_of "$1")" "$2"
  )
}

# --- packages -----------------------------------------------------------------------------------

# Writes the files that all packages share to $WORK/shared, with a program that runs on this machine.
generate_shared() { # PROGRAM
  local usr=$WORK/shared/usr
  [[ $("$1" version --short) == "$VERSION" ]] || fail "\`$1\` does not run here as muster $VERSION"
  install -d "$usr"/{lib/systemd/system,share/{man/man1,doc/muster}} \
    "$usr"/share/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
  "$1" agent install --print |
    sed -e "s|$(realpath "$1")|/usr/bin/muster|" -e '/^# Written by/d' >"$usr/lib/systemd/system/muster.service"
  "$1" completion bash >"$usr/share/bash-completion/completions/muster"
  "$1" completion zsh >"$usr/share/zsh/vendor-completions/_muster"
  "$1" completion fish >"$usr/share/fish/vendor_completions.d/muster.fish"
  "$1" completion man "$usr/share/man/man1" --quiet >/dev/null
  gzip --best --no-name "$usr"/share/man/man1/*
  licenses >"$usr/share/doc/muster/copyright"
}

# The program contains the libraries of the dashboard.
licenses() { cat "$REPOSITORY/LICENSE" "$REPOSITORY"/src/dashboard/page/vendor/LICENSE-*; }

pack_deb() { # PROGRAM ARCHITECTURE FOLDER
  local root=$WORK/deb-$2 size
  cp -a "$WORK/shared" "$root"
  install -D "$1" "$root/usr/bin/muster"
  install -D -t "$root/DEBIAN" "$HERE"/deb/{postinst,prerm,postrm}
  size=$(du -sk "$root/usr" | cut -f1)
  # With a tilde, a prerelease sorts before its release.
  sed -e "s/@VERSION@/${VERSION//-/\~}/" -e "s/@ARCHITECTURE@/$2/" -e "s/@SIZE@/$size/" \
    "$HERE/deb/control" >"$root/DEBIAN/control"
  dpkg-deb --root-owner-group "-Z$COMPRESSION" --build "$root" "$3/muster_${VERSION}_$2.deb" >/dev/null
}

pack_rpm() { # PROGRAM PROCESSOR FOLDER
  local payload=w6.xzdio
  if [[ $COMPRESSION == none ]]; then payload=w0.gzdio; fi
  rpmbuild -bb --quiet --target "$2-linux" -D "_topdir $WORK/rpm" -D "_dbpath $WORK/rpm/db" \
    -D "_binary_payload $payload" -D "muster_version ${VERSION//-/\~}" -D "muster_program $1" \
    -D "muster_shared $WORK/shared" "$HERE/muster.spec" >/dev/null
  mv "$WORK/rpm/RPMS/$2"/*.rpm "$3/muster-$VERSION-1.$2.rpm"
}

# --- commands -----------------------------------------------------------------------------------

check_architecture() { [[ -v PROCESSORS[$1] ]] || fail "unknown architecture \`$1\`: use amd64 or arm64"; }

check_native() { # NAME SELECTED…
  [[ " ${*:2} " == *" $1 "* ]] || fail "packages need a binary that runs here: also build for $1"
}

cmd_pack() { # PROGRAM ARCHITECTURE
  (($# == 2)) || usage
  check_architecture "$2"
  generate_shared "$1"
  pack_deb "$1" "$2" "$OUT"
}

cmd_binary() { compile "linux-$HOSTTYPE" "$OUT/muster-$HOSTTYPE"; }

cmd_build() { # [ARCHITECTURE…]
  local name
  (($# > 0)) || set -- amd64 arm64
  for name; do check_architecture "$name"; done
  check_native "${DEBIAN_NAMES[$HOSTTYPE]}" "$@"
  for name; do compile "linux-${PROCESSORS[$name]}" "$OUT/muster-${PROCESSORS[$name]}"; done
  generate_shared "$OUT/muster-$HOSTTYPE"
  for name; do pack_deb "$OUT/muster-${PROCESSORS[$name]}" "$name" "$OUT"; done
  (cd "$OUT" && sha256sum muster-* ./*.deb >SHA256SUMS)
  ls -l "$OUT"/muster-* "$OUT"/*.deb
}

# Finds mistakes before the builds, which take long.
check_release() { # PLATFORM…
  local platform url='^(https://[[:alnum:].-]+|http://(127\.0\.0\.1|localhost))(:[0-9]+)?(/[[:alnum:]._~%+/-]*)?$'
  [[ -z $RELEASE_URL || $RELEASE_URL =~ $url ]] || fail "invalid RELEASE_URL \`$RELEASE_URL\`: use https://HOST/PATH"
  [[ -z $PREBUILT || -d $PREBUILT ]] || fail "PREBUILT is not a folder: \`$PREBUILT\`"
  [[ ! -e $OUT/release || -e $OUT/release/install.sh ]] || fail "\`$OUT/release\` is not a release: move it, or set OUT"
  for platform; do
    [[ -v TARGETS[$platform] ]] || fail "unknown platform \`$platform\`: use ${!TARGETS[*]}"
    can_build "$platform" || fail "$platform $NEEDS_SDK"
  done
  check_native "linux-$HOSTTYPE" "$@"
  hash dpkg-deb rpmbuild python3 || fail "install the packages dpkg, rpm and python3"
}

cmd_release() { # [PLATFORM…]
  local folder=$WORK/release platform omitted=()
  local prefix=$folder/muster-$VERSION
  if (($# == 0)); then
    for platform in "${!TARGETS[@]}"; do
      if can_build "$platform"; then set -- "$@" "$platform"; else omitted+=("$platform"); fi
    done
  fi
  check_release "$@"
  mkdir "$folder"
  for platform; do compile "$platform" "$prefix-$platform$(suffix_of "$platform")"; done
  (cd "$folder" && sha256sum -- *) >"$WORK/checksums"
  sed -e "s|@VERSION@|$VERSION|" -e "s|@RELEASE_URL@|$RELEASE_URL|" -e "/^@CHECKSUMS@/{r $WORK/checksums" -e 'd}' \
    "$HERE/install.sh" >"$folder/install.sh"
  licenses >"$folder/LICENSE"
  generate_shared "$prefix-linux-$HOSTTYPE"
  for platform; do
    python3 "$HERE/sbom.py" "${TARGETS[$platform]}" "$prefix-$platform$(suffix_of "$platform")" \
      >"$prefix-$platform.cdx.json"
    [[ $platform == linux-* ]] || continue
    pack_deb "$prefix-$platform" "${DEBIAN_NAMES[${platform#*-}]}" "$folder"
    pack_rpm "$prefix-$platform" "${platform#*-}" "$folder"
  done
  (cd "$folder" && sha256sum -- *) >"$WORK/SHA256SUMS"
  mv "$WORK/SHA256SUMS" "$folder/"
  rm -rf "$OUT/release"
  mv "$folder" "$OUT/release"
  du -h "$OUT"/release/*
  for platform in "${omitted[@]}"; do echo "package: NOT BUILT: $platform $NEEDS_SDK" >&2; done
}

case ${1:-} in
  version) echo "$VERSION" ;;
  tools) install_tools >&2; echo "$OUT/tools" ;;
  release | build | binary | pack)
    mkdir -p "$OUT"
    WORK=$(mktemp -d)
    trap 'rm -rf "$WORK"' EXIT
    "cmd_$1" "${@:2}"
    ;;
  *) usage ;;
esac
