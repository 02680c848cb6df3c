#!/usr/bin/env bash
# Runs the targets of the Makefile that are its arguments, continues after a failure, and ends with a table. Targets that
# have passed on the same files are not repeated, so running it again resumes it.
set -euo pipefail
cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.."

readonly RESULTS=target/test-all
# A test that skips itself must fail its part.
export CI=true

# Prints a hash of all files that Git does not ignore, committed or not.
fingerprint() {
  # One index per run, so that concurrent runs and stale locks do not interfere.
  local -x GIT_INDEX_FILE=$PWD/$RESULTS/index.$$
  git read-tree HEAD && git add --all && git write-tree && rm "$GIT_INDEX_FILE"
}

# Prints `RESULT SECONDS` of a part, if it has run on these files.
result_of() { sed -n "s/^$FILES //p" "$RESULTS/$1.result" 2>/dev/null || true; } # PART

has_passed() { [[ $(result_of "$1") == passed* ]]; } # PART

run() { # PART
  local result=passed began=$SECONDS
  echo "test-all: make $1"
  rm -f "$RESULTS/$1.result"
  make --no-print-directory "$1" 2>&1 | tee "$RESULTS/$1.log" || result=FAILED
  if [[ $(fingerprint) != "$FILES" ]]; then
    echo "test-all: files changed while \`make $1\` ran; run \`make test-all\` again" >&2
    exit 1
  fi
  echo "$FILES $result $((SECONDS - began))" >"$RESULTS/$1.result"
}

summarize() { # PART…
  local part result seconds
  printf '\n%-17s %-8s %s\n' PART RESULT TIME
  for part; do
    read -r result seconds <<<"$(result_of "$part")"
    printf '%-17s %-8s %s\n' "$part" "${result:-NOT RUN}" "${seconds:+$((seconds / 60)) min $((seconds % 60)) s}"
  done
  echo "The output of each part is in $RESULTS."
}

mkdir -p "$RESULTS"
FILES=$(fingerprint)
readonly FILES
trap 'summarize "$@"' EXIT
trap 'exit 130' INT TERM
for part; do has_passed "$part" || run "$part"; done
for part; do has_passed "$part" || exit 1; done
