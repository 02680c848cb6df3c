#!/usr/bin/env bash
# Runs public conformance suites for HTTP against web addresses of muster, and against nginx in front of the same
# container. Lists what muster fails, and ends with 1 if nginx passes more tests. Takes a lab of its own and removes it.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
readonly HERE
source "$HERE/../lab/lib.sh"
source "$HERE/web.sh"

export MUSTER_LAB_NAME=conform
MUSTER=${MUSTER:-$REPOSITORY/target/debug/muster}
# Commands of https://github.com/dropseed/h1spec and https://github.com/summerwind/h2spec.
H1SPEC=${H1SPEC:-h1spec}
H2SPEC=${H2SPEC:-h2spec}
WORK=$(mktemp -d)

say() { echo "conform: $*" >&2; }

fail() {
  say "$*"
  exit 1
}

clean_up() {
  lab down >/dev/null 2>&1 || true
  rm -rf --one-file-system "$WORK"
}

# Prints the numbers of passed tests and of all. The output of the suite goes to LOG.
judge() { # LOG COMMAND…
  # A suite ends with an error if a test fails.
  lab exec outside "${@:2}" >"$1" 2>&1 || true
  # Each line can replace an earlier one.
  sed -E 's/.*\r//; s/\x1b\[[0-9;]*[A-Za-z]//g' -i "$1"
  sed -nE 's/^([0-9]+)\/([0-9]+) passed.*/\1 \2/p; s/^([0-9]+) tests, ([0-9]+) passed.*/\2 \1/p' "$1" | tail -n 1
}

compare() { # SUITE MUSTER_LOG OURS ALL THEIRS _
  printf '%s: muster passes %s of %s tests, nginx %s; muster fails\n' "$1" "$3" "$4" "$5"
  grep -E -A 1 '✗|×' "$2" | awk '!known[$0]++'
  (($3 >= $5)) || code=1
}

trap clean_up EXIT
command -v "${H1SPEC%% *}" "${H2SPEC%% *}" >/dev/null || fail "set H1SPEC and H2SPEC to the commands of both suites"
command -v nginx haproxy caddy socat >/dev/null || fail "apt-get install nginx-light haproxy caddy socat"
lab up 1
"$LAB_SCRIPTS/images.sh" load h1 nginx:1 python:3.11-slim
form_cluster 1 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h1.log)"
start_page
start_peers
for port in 443 8443; do await 30 answers "$port" || fail "no answer on port $port"; done
host=$(lab addr h1) code=0
# h1spec closes its side of a connection before it reads the response. Like other proxies, muster then gives up.
for port in 80 8080; do
  lab spawn outside "relay$port" "$WORK/relay.log" \
    socat "TCP-LISTEN:1$port,fork,reuseaddr" "TCP:$host:$port,shut-none"
done
# shellcheck disable=SC2086 # The commands can have arguments.
{
  ours=$(judge "$WORK/1" $H1SPEC 127.0.0.1:180) theirs=$(judge "$WORK/2" $H1SPEC 127.0.0.1:18080)
  # shellcheck disable=SC2046
  compare h1spec "$WORK/1" $ours $theirs
  ours=$(judge "$WORK/1" $H2SPEC -t -k -h "$host" -p 443) theirs=$(judge "$WORK/2" $H2SPEC -t -k -h "$host" -p 8443)
  compare h2spec "$WORK/1" $ours $theirs
}
exit "$code"
