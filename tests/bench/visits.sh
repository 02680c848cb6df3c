# Requests to web addresses, for `bench.sh`: how many fail during updates and when a host dies, and how long the first
# request to a sleeping service takes. Sourced, after updates.sh.
# shellcheck shell=bash disable=SC2034,SC2153,SC2154

readonly VISITS_S=${VISITS_S:-90} VISITS_RATE=${VISITS_RATE:-1000}

# Requests through two hosts while the third one dies.
measure_visits_during_death() {
  local report=$WORK/death.requests sending
  lab exec outside python3 "$HERE/requests.py" load "$VISITS_RATE" 30 0 "$(lab addr h1):80" "$(lab addr h2):80" \
    >"$report" 2>"$report.failed" &
  sending=$!
  sleep 5
  lab kill h3
  wait "$sending" || fail "the load ended badly: $(tail -n 3 "$report.failed")"
  say "a host died: $(<"$report")"
  figure "the same while a host dies, of $(sent_of "$report")" "$(failed_of "$report")" target 0 ""
}

start_idle_app() {
  mkdir -p "$WORK/idle"
  cat >"$WORK/idle/compose.yaml" <<YAML
services:
  idle:
    image: $PYTHON
    command: python3 -m http.server 8000
    stop_signal: SIGKILL
    x-ingress: { host: idle.example, tls: false, port: 8000 }
    x-autoscale: { min: 0, max: 1, requests: 100, interval: 1s, behavior: { down: { window: 5s } } }
YAML
  (cd "$WORK/idle" && lab exec h1 "$MUSTER" up >"$WORK/idle.log" 2>&1) || fail "$(tail -n 5 "$WORK/idle.log")"
}

is_asleep() { [[ -z $(containers_of idle) ]]; }

# Milliseconds from `docker run` to the first answer of the same program.
plain_start() {
  lab exec h1 sh -c 'began=$(date +%s%3N)
    docker run -d --name plain "$0" python3 -m http.server 8000 >/dev/null
    address=$(docker inspect -f "{{.NetworkSettings.IPAddress}}" plain)
    until curl -so /dev/null "http://$address:8000/"; do :; done
    echo $(($(date +%s%3N) - began))
    docker rm -f plain >/dev/null' "$PYTHON"
}

measure_wake() {
  local round ours=() plain=()
  start_idle_app
  for ((round = 0; round < 3; round++)); do
    await 60 is_asleep || fail "the service does not sleep"
    ours+=("$(lab exec outside curl -fs -o /dev/null -w '%{time_total}' --connect-to "::$(lab addr h1):80" \
      http://idle.example/ | awk '{ printf "%.0f", $1 * 1000 }')")
    plain+=("$(plain_start)")
  done
  figure "first request to a service that sleeps" "$(median "${ours[@]}")" "docker run to first answer" \
    "$(median "${plain[@]}")" ms
}

bench_visits() {
  local SENT=0 FAILED=0 UPDATED=0 SENDING ENTRY='x-ingress: { host: "*", tls: false, port: 8000 }'
  local ENTRY_RATE=$VISITS_RATE ENTRY_PORT=80
  with_muster || return 0
  form_hosts 3 "$PYTHON"
  muster_update 1
  measure_updates muster "$VISITS_S" muster_update
  figure "web address: failed of $SENT, $UPDATED updates" "$FAILED" target 0 ""
  measure_wake
  measure_visits_during_death
}
