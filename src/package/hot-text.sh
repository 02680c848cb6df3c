#!/usr/bin/env bash
# Writes hot-text.ld from a trace of three agents in the lab. Needs root, and the static x86-64 program with symbols.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
source "$HERE/../../tests/lab/lib.sh"
MUSTER=$(realpath "${1:?usage: hot-text.sh PROGRAM}")
WORK=$REPOSITORY/target/hot-text
# Time for the agents to become idle, for a few heartbeats, and for their periodic tasks.
readonly HERE MUSTER WORK SETTLE_S=50 HEARTBEAT_S=2 PERIODIC_S=30
export MUSTER_LAB_NAME=hot-text

# Replaces the function that `form_cluster` calls.
start_agent() { # HOST LOG
  lab spawn "$1" agent "$2" python3 -B "$HERE/trace_functions.py" "$WORK/$1.trace" "$MUSTER" agent
  await 60 agent_answers "$1"
}

muster() { (cd "$WORK" && lab exec h1 "$MUSTER" "$@" </dev/null >>"$WORK/commands.log" 2>&1); }

# Prints the functions that h1 runs from now on.
trace_for() { # SECONDS
  local seen
  seen=$(wc -l <"$WORK/h1.trace")
  kill -USR1 "$(lab pid h1 agent)"
  sleep "$1"
  tail -n "+$((seen + 1))" "$WORK/h1.trace" | sort -u
}

trap 'lab down' EXIT
rm -rf "$WORK"
mkdir -p "$WORK"
cat >"$WORK/compose.yaml" <<'YAML'
services:
  web:
    image: busybox:1
    command: httpd -f -h /etc
    stop_signal: SIGKILL
    deploy: { replicas: 12 }
YAML
lab up 3
for host in h1 h2 h3; do "$LAB_SCRIPTS/images.sh" load "$host" busybox:1; done
form_cluster 3 "$WORK"
muster up
sleep "$SETTLE_S"
# Only heartbeats occur in all five windows.
for _ in {1..5}; do trace_for "$HEARTBEAT_S"; done | sort | uniq -c | awk '$1 == 5 { print $2 }' >"$WORK/heartbeat"
trace_for "$PERIODIC_S" >"$WORK/periodic"
kill "$(lab pid h2 agent)"
await 30 hosts_alive h1 2
start_agent h2 "$WORK/h2.log"
await 30 hosts_alive h1 3

cat >"$WORK/compose.override.yaml" <<'YAML'
services:
  web:
    ports: ["8080:80"]
    x-ingress: { host: web.localhost, port: 80 }
    deploy: { replicas: 2 }
  store:
    image: busybox:1
    command: sleep 3600
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    healthcheck: { test: "wget -qO /dev/null web/hostname", interval: 2s }
volumes: { data: {} }
YAML
for command in up ps nodes logs restart down; do muster "$command"; done
cat "$WORK"/h?.trace >"$WORK/all"
python3 -B "$HERE/hot_text.py" "$MUSTER" "$WORK"/{heartbeat,periodic,all} >"$WORK/hot-text.ld"
mv "$WORK/hot-text.ld" "$HERE/"
