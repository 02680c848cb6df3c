# Time of a release build from scratch, beside the share of it that the dependencies take. Sourced by bench.sh.
# shellcheck shell=bash disable=SC2154

bench_build() {
  local TIMEFORMAT='%R %U %S' wall user system floor
  with_muster || return 0
  # Cargo runs this instead of rustc for our own crates. It notes the CPU time of each.
  cat >"$WORK/timed-rustc" <<SCRIPT
#!/usr/bin/env bash
TIMEFORMAT='%U %S'
{ time "\$@" 2>&3; } 3>&2 2>>"$WORK/own.times"
SCRIPT
  chmod +x "$WORK/timed-rustc"
  (cd "$REPOSITORY" && cargo fetch --quiet --locked)
  say "building everything from scratch"
  { time (cd "$REPOSITORY" && CARGO_TARGET_DIR=$WORK/target RUSTC_WORKSPACE_WRAPPER=$WORK/timed-rustc \
    cargo build --release --locked >"$WORK/build.log" 2>&1); } 2>"$WORK/all.times" ||
    fail "the build failed: $(tail -n 5 "$WORK/build.log")"
  read -r wall user system <"$WORK/all.times"
  floor=$(awk -v user="$user" -v kernel="$system" -v cores="$(nproc)" \
    '{ own += $1 + $2 } END { printf "%d", (user + kernel - own) / cores }' "$WORK/own.times")
  say "the program has $(($(stat -c %s "$WORK/target/release/muster") / 1000)) kB"
  rm -rf "$WORK/target"
  figure "release build from scratch" "${wall%[.,]*}" "dependencies (floor)" "$floor" s
  figure "release build from scratch" "${wall%[.,]*}" target 300 s
}
