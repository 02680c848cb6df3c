#!/usr/bin/env bash
# Writes a root file system for `docker import` to standard output: one program of this machine in /usr/bin, and its
# libraries. It stands in for the program's official image.
set -euo pipefail

PROGRAM=$(PATH=$PATH:/usr/sbin command -v "${1:?usage: wrap.sh PROGRAM}")
ROOT=$(mktemp -d)
readonly PROGRAM ROOT
trap 'rm -rf "$ROOT"' EXIT

chmod 755 "$ROOT"
mkdir -p "$ROOT"/{etc,tmp,usr/bin,var/run}
printf '%s\n' root:x:0:0::/: nobody:x:65534:65534::/: >"$ROOT/etc/passwd"
ln -s "$(realpath -s "$PROGRAM")" "$ROOT/usr/bin/"
# `ldd` omits the loader of a program without libraries, so it comes from the shell.
for library in $({ ldd "$PROGRAM" 2>/dev/null || true; ldd /bin/sh; } | grep -o '/[^ ]*'); do
  mkdir -p "$ROOT${library%/*}"
  ln -sf "$library" "$ROOT$library"
done
tar -chC "$ROOT" .
