#!/usr/bin/env bash
# Checks that the command line compiles without warnings for macOS and Windows. It does not link, so it needs no SDK.
# Arguments go to Cargo.
set -euo pipefail

cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../.."
# zig compiles the C parts of `ring`.
tools=$(src/package/package.sh tools)
export PATH=$tools/bin:$PATH VIRTUAL_ENV=$tools

for target in x86_64-pc-windows-gnu aarch64-apple-darwin; do
  rustup target add "$target" >/dev/null 2>&1 || true # Without rustup, the distribution provides targets.
  cargo-zigbuild clippy --locked --package muster --target "$target" "$@" -- --deny warnings
done
