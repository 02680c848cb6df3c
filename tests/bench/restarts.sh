# Pauses of requests to a service on another host while the agents at both ends are replaced, for `bench.sh`. Sourced.
# shellcheck shell=bash disable=SC2154

readonly RESTART_S=8

# Prints the longest pause in ms. An upgrade starts another file, which replaces the datapath too.
longest_request_pause() { # none|restart|crash|upgrade HOST
  local host client signal=TERM MUSTER=$WORK/muster
  [[ $1 != crash ]] || signal=KILL
  [[ $1 != upgrade ]] || { cp "$MUSTER" "$MUSTER.new" && mv "$MUSTER.new" "$MUSTER"; }
  rm -f "$WORK/pause"
  # shellcheck disable=SC2016
  "${INSIDE_1[@]}" unshare --mount sh -c 'mount --bind "$0" /etc/resolv.conf && exec "$@"' "$WORK/resolv.conf" \
    python3 "$HERE/pauses.py" "$2" "$RESTART_S" >"$WORK/pause" &
  client=$!
  await 20 grep -qs started "$WORK/pause" || fail "no response from $2"
  for host in h2 h1; do
    [[ $1 != none ]] || break
    lab stop "$host" agent "$signal"
    start_agent "$host" "$WORK/$host.log"
  done
  kill -0 "$client" || fail "the client ended before the $1 did"
  wait "$client" || fail "a request failed during a $1"
  tail -n 1 "$WORK/pause"
}

bench_restarts() {
  local round kind service
  local -A pauses=()
  with_muster || return 0
  cp "$MUSTER" "$WORK/muster"
  MUSTER=$WORK/muster form_pair quic
  lab spawn h2 echo "$WORK/echo.log" "${INSIDE_2[@]:3}" python3 "$HERE/pauses.py" serve
  await 30 is_tunnel_ready || fail "no tunnel"
  service=$(lab exec h1 "$MUSTER" ps -p pair --json |
    python3 -c 'import json, sys; print(json.load(sys.stdin)["services"][1]["addresses"]["default"])')
  echo 'nameserver 127.0.0.11' >"$WORK/resolv.conf" # Docker's resolver in the container.
  for ((round = 1; round <= ROUNDS; round++)); do
    for kind in none restart upgrade; do pauses[$kind]+=" $(longest_request_pause "$kind" on-h2)"; done
    # An agent that crashes leaves no interim resolver.
    pauses[crash]+=" $(longest_request_pause crash "$service")"
  done
  for kind in restart crash upgrade; do
    figure_of "longest pause between hosts, $kind" "${pauses[$kind]}" "undisturbed (floor)" "${pauses[none]}" ms
    figure_of "longest pause between hosts, $kind" "${pauses[$kind]}" target 50 ms
  done
}
