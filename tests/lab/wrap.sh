#!/usr/bin/env bash
# Writes a root file system for `docker import` to standard output: programs of this machine in /usr/bin, and their
# libraries. It stands in for an image with these programs.
set -euo pipefail

: "${1:?usage: wrap.sh PROGRAM…}"
ROOT=$(mktemp -d)
readonly ROOT
trap 'rm -rf "$ROOT"' EXIT

chmod 755 "$ROOT"
mkdir -p "$ROOT"/{etc,tmp,usr/bin,var/run}
printf '%s\n' root:x:0:0::/: nobody:x:65534:65534::/: >"$ROOT/etc/passwd"
for name in "$@"; do
  program=$(PATH=$PATH:/usr/sbin command -v "$name")
  ln -s "$(realpath -s "$program")" "$ROOT/usr/bin/"
  # `ldd` omits the loader of a program without libraries, so it comes from the shell.
  for library in $({ ldd "$program" 2>/dev/null || true; ldd /bin/sh; } | grep -o '/[^ ]*'); do
    mkdir -p "$ROOT${library%/*}"
    ln -sf "$library" "$ROOT$library"
  done
done
tar -chC "$ROOT" .
