#!/usr/bin/env bash
# Builds a release from the history of this repository, for upgrade tests and to record the tables in `releases/`.
set -euo pipefail

COMPAT=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
REPOSITORY=$(realpath "$COMPAT/../..")
CACHE=$(realpath -m "${MUSTER_RELEASED_CACHE:-$REPOSITORY/target/released}")
# A release never changes, so all checkouts share its program.
PROGRAMS=$(realpath -m "${MUSTER_RELEASED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/muster/released}")
RELEASE=${2:-}
readonly COMPAT REPOSITORY CACHE PROGRAMS RELEASE SOURCE=$CACHE/source

usage() {
  cat >&2 <<USAGE
usage: released.sh COMMAND RELEASE
  program   build the release unless the cache has it, and print the path of the program
  record    write the tables in tests/compat/releases/RELEASE with the release itself
  paths     write paths.list there, from the documentation of its crates
releases: $(cd "$COMPAT/releases" && echo *)
environment: MUSTER_RELEASED_CACHE (target/released for builds, ~/.cache/muster/released for programs), CARGO (cargo)
USAGE
  exit 2
}

fail() {
  echo "released: $*" >&2
  exit 1
}

# All releases share the source and target folders, so only one can be built at a time.
lock_cache() {
  mkdir -p "$CACHE"
  exec 9>"$CACHE/lock"
  flock 9
}

# Extracts the source into the cache. Shallow clones fetch the commit from `origin`.
fetch_source() {
  local commit
  commit=$(<"$COMPAT/releases/$RELEASE/COMMIT")
  if ! git -C "$REPOSITORY" cat-file -e "$commit^{commit}" 2>/dev/null; then
    git -C "$REPOSITORY" fetch --quiet --depth 1 origin "$commit" ||
      fail "cannot fetch commit $commit, which this clone lacks: try \`git fetch --unshallow\`"
  fi
  rm -rf "$SOURCE"
  mkdir -p "$SOURCE"
  # With the commit's old timestamps, Cargo would reuse crates that it built from another release.
  git -C "$REPOSITORY" archive "$commit" | tar -x --touch -C "$SOURCE"
}

# Git must not find this repository, whose commit the release would report as its own.
in_source() { # ARGUMENT… of cargo
  (cd "$SOURCE" && GIT_CEILING_DIRECTORIES=$CACHE CARGO_TARGET_DIR=$CACHE/target CARGO_INCREMENTAL=0 \
    CARGO_PROFILE_DEV_DEBUG=0 CARGO_PROFILE_TEST_DEBUG=0 "${CARGO:-cargo}" "$@" 9>&-)
}

cmd_program() {
  local program=$PROGRAMS/muster-$RELEASE
  [[ -x $program ]] || lock_cache
  # Another process may have built it while this one waited for the lock.
  if [[ ! -x $program ]]; then
    fetch_source
    in_source build --locked --package muster --bin muster >&2
    install -D "$CACHE/target/debug/muster" "$program.$$"
    mv "$program.$$" "$program"
  fi
  echo "$program"
}

cmd_record() {
  lock_cache
  fetch_source
  rm -rf "$SOURCE/tests/compat"
  cp -r "$COMPAT" "$SOURCE/tests/compat"
  # The tests in tests/compat use it.
  cp "$REPOSITORY/tests/cli/harness.rs" "$SOURCE/tests/cli/harness.rs"
  # These modules record nothing, and use names from later releases.
  sed -i -E '/^mod (library|machine|state);$/d' "$SOURCE/tests/compat/main.rs"
  sed -i '/ProjectRole/d' "$SOURCE/tests/compat/routes.rs"
  MUSTER_COMPAT_RECORD=$RELEASE in_source test --locked --package muster --test compat -- --test-threads=1 \
    options:: routes:: scenarios::
  cp -r "$SOURCE/tests/compat/releases/$RELEASE" "$COMPAT/releases/"
}

# Only rustdoc gets the unstable features: build scripts would enable them for their crates.
cmd_paths() {
  lock_cache
  fetch_source
  printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc -Z unstable-options --output-format json "$@"\n' >"$CACHE/rustdoc"
  chmod +x "$CACHE/rustdoc"
  rm -rf "$CACHE/target/doc"
  RUSTDOC=$CACHE/rustdoc in_source doc --locked --workspace --exclude muster-sim --lib --no-deps
  python3 -B "$COMPAT/paths.py" "$CACHE/target/doc" >"$CACHE/paths.list"
  mv "$CACHE/paths.list" "$COMPAT/releases/$RELEASE/"
}

[[ $# == 2 && -f $COMPAT/releases/$RELEASE/COMMIT ]] || usage
case $1 in
  program | record | paths) "cmd_$1" ;;
  *) usage ;;
esac
