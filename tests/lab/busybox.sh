#!/usr/bin/env bash
# Prints the path of a root file system for `docker import` that stands in for `busybox:1.37`, and builds it if the
# cache lacks it. Like the official image, it has BusyBox's default configuration and glibc. The distribution's
# binaries lack options that exports to Kubernetes use, such as `find -delete` and `nc -z`.
set -euo pipefail

SELF=$(realpath "${BASH_SOURCE[0]}")
HERE=$(dirname "$SELF")
CACHE=$(realpath -m "${MUSTER_IMAGE_CACHE:-$HERE/../../.lab/cache}")
ARCHIVE=$CACHE/busybox-$(sha256sum <"$SELF" | head -c 16).tar
readonly SELF HERE CACHE ARCHIVE SOURCE=pool/main/b/busybox/busybox_1.37.0.orig.tar.bz2
readonly CHECKSUM=3311dff32e746499f4df0d5df04d7eb396382d7e108bb9250e7b519b837043a4

mirror() {
  # shellcheck disable=SC2016 # apt expands these.
  apt-get indextargets --format '$(REPO_URI) $(RELEASE)' 'Created-By: Packages' |
    awk -v suite="$(. /etc/os-release && echo "$VERSION_CODENAME")" '$2 == suite && !seen++ { print $1 }'
}

build() {
  /usr/lib/apt/apt-helper -o APT::Sandbox::User=root download-file "$(mirror)$SOURCE" source.tar.bz2 "SHA256:$CHECKSUM"
  tar -xf source.tar.bz2 --strip-components 1
  unset MAKEFLAGS
  make defconfig
  # These do not compile with recent kernel headers, or on Arm.
  sed -i -E 's/^(CONFIG_(TC|SHA1_HWACCEL|SHA256_HWACCEL))=y/# \1 is not set/' .config
  make --jobs "$(nproc)" busybox
  mkdir -p root/{bin,home,root,var/www}
  "$HERE/wrap.sh" ./busybox | tar -xC root
  mv root/usr/bin/busybox root/bin
  chroot root /bin/busybox --install /bin
  ln -s /bin/env root/usr/bin/env
  chmod 1777 root/tmp
  printf '%s\n' root:x:0: nobody:x:65534: >root/etc/group
  tar -cf root.tar -C root .
  mv root.tar "$ARCHIVE"
}

mkdir -p "$CACHE"
exec 9>"$CACHE/busybox.lock"
flock 9
if [[ ! -e $ARCHIVE ]]; then
  echo "busybox: building 1.37; see $CACHE/busybox-1.37.log" >&2
  work=$(mktemp -d "$CACHE/.work.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  cd "$work"
  build >"$CACHE/busybox-1.37.log" 2>&1
fi
echo "$ARCHIVE"
