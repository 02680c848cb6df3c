#!/usr/bin/env bash
# Makes a subcommand of Cargo available, such as `cargo-nextest=0.9.132`, unless it is in the path. It goes into
# target/tools/bin, which the Makefile adds to the path. Needs no root.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
readonly HERE PACKAGE=${1:?usage: cargo-tool.sh PROGRAM=VERSION}
readonly PROGRAM=${PACKAGE%=*} TOOLS=$HERE/../../target/tools

if PATH=$PATH:$TOOLS/bin command -v "$PROGRAM" >/dev/null; then exit; fi
folder=$("$HERE/fetch.sh" "$PACKAGE")
if [[ -n $folder ]]; then
  mkdir -p "$TOOLS/bin"
  ln -sf "$folder/$PROGRAM" "$TOOLS/bin/"
else
  echo "setup: building $PROGRAM into target/tools, which takes some minutes"
  cargo install --quiet --locked --root "$TOOLS" "$PROGRAM@${PACKAGE#*=}"
fi
