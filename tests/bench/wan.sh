# Figures for clusters across routers and slow lines: paths through NAT, relays, the time to change paths, idle traffic,
# and image transfers beside other traffic. Sourced by bench.sh; uses functions of overlay.sh.
# shellcheck shell=bash disable=SC2154

readonly IDLE_S=60 IDLE_TURNS=4

routers() { "$LAB_SCRIPTS/routers.sh" "$@"; }

# Prints `direct`, `via HOST` or `none`.
path_of() { # FROM TO
  lab exec "$1" "$MUSTER" host ls --json | python3 -c 'import json, sys
route = next(node for node in json.load(sys.stdin) if node["name"] == sys.argv[1]).get("route")
print("none" if not route else "via " + route["via"] if route["via"] else "direct")' "$2"
}

has_path() { [[ $(path_of "$1" "$2") == "$3" && $(path_of "$2" "$1") == "$3" ]]; } # A B PATH

await_path() { # A B PATH
  await 60 has_path "$@" || fail "the path between $1 and $2 is not $3"
  await 90 is_tunnel_ready || fail "the tunnel does not open, or stays narrow"
}

# Three hosts, of which h2 is behind a router, with a container on h1 and on h2.
form_behind_router() {
  local host
  lab up 3
  routers connect r1 port-restricted >/dev/null
  routers attach r1 h2
  for host in h1 h2; do "$LAB_SCRIPTS/images.sh" load "$host" "$IMAGE"; done
  form_cluster 3 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
  place_pair
}

# The same router with and without NAT, and the same hosts with and without a relay, in turns.
measure_paths() {
  local turn nat=() routed=() relayed=() switch
  switch=$(lab addr outside)
  for ((turn = 1; turn <= TURNS; turn++)); do
    lab exec h1 ip route replace 192.168.1.0/24 via "$(routers connect r1 routed)"
    await_path h1 h2 direct
    routed+=("$(stream_inside)")
    lab exec h1 ip route replace 192.168.1.0/24 via "$switch"
    lab exec outside ip route delete 192.168.1.0/24
    routers connect r1 port-restricted >/dev/null
    await_path h1 h2 direct
    nat+=("$(stream_inside)")
    routers block h1 r1
    await_path h1 h2 "via h3"
    relayed+=("$(stream_inside)")
    routers unblock h1 r1
  done
  say "Mb/s by turns: without NAT ${routed[*]}, through NAT ${nat[*]}, relayed ${relayed[*]}"
  figure "a TCP stream through NAT" "$(median "${nat[@]}")" "target (0.95 without)" \
    "$(part_of "$(median "${routed[@]}")" 0.95)" Mb/s
  # The relay is on the switch like h1, so its path to h2 equals the direct one.
  figure "a relayed TCP stream" "$(median "${relayed[@]}")" "target (0.4 of direct)" \
    "$(part_of "$(median "${nat[@]}")" 0.4)" Mb/s
}

has_lines() { (($(wc -l <"$1") > $2)); } # FILE N

# Prints the longest pause of a TCP connection, in milliseconds, while a command changes the network.
pause_during() { # CMD…
  local log=$WORK/talk.log
  : >"$log"
  lab spawn h1 talk "$log" "${INSIDE_1[@]:3}" python3 "$REPOSITORY/tests/cluster/support/echo.py" talk "$ADDRESS"
  await 20 has_lines "$log" 2 || fail "no connection: $(<"$log")"
  "$@" >/dev/null
  await 60 has_lines "$log" $(($(wc -l <"$log") + 5)) || fail "the connection does not continue"
  lab stop h1 talk
  tail -n 1 "$log" | cut -d' ' -f2
}

measure_pauses() {
  local turn broken=() moved=()
  lab spawn h2 echo "$WORK/echo.log" "${INSIDE_2[@]:3}" python3 "$REPOSITORY/tests/cluster/support/echo.py" serve
  for ((turn = 1; turn <= TURNS; turn++)); do
    await_path h1 h2 direct
    moved+=("$(pause_during routers connect r1 port-restricted)")
    await_path h1 h2 direct
    broken+=("$(pause_during routers block h1 r1)")
    routers unblock h1 r1
  done
  say "pauses by turns: broken path ${broken[*]} ms, new address ${moved[*]} ms"
  figure "pause when a path breaks" "$(median "${broken[@]}")" target 3000 ms
  figure "pause when a router gets a new address" "$(median "${moved[@]}")" target 3000 ms
}

# Bytes that h1 has sent, as IP packets.
sent_by_h1() {
  lab exec h1 awk '$1 == "eth0:" { print $10 - 14 * $11 }' /proc/net/dev
}

# Hosts report changes of their load, so the quietest of some intervals is the one in which nothing changes.
bench_idle() {
  local n turn before rates
  with_muster || return 0
  for n in 3 20; do
    lab down
    lab up "$n"
    form_cluster "$n" "$WORK" 2>/dev/null || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
    rates=()
    for ((turn = 1; turn <= IDLE_TURNS; turn++)); do
      before=$(sent_by_h1)
      sleep "$IDLE_S" # The interval of the measurement.
      rates+=($((($(sent_by_h1) - before) / IDLE_S)))
    done
    say "bytes per second by intervals: ${rates[*]}"
    figure "sent per second by one of $n idle hosts" \
      "$(printf '%s\n' "${rates[@]}" | sort -n | head -n 1)" target 2000 B
  done
}

# Copies an image of random bytes from h1 to h3 while h1 pings. Sets RATE (kB/s) and DELAY (median, ms).
copy_image() { # NAME MEGABYTES
  local begun folder=$WORK/$1
  mkdir -p "$folder"
  printf 'FROM %s\nRUN head -c %d /dev/urandom >/data\n' "$IMAGE" $(($2 * 1000000)) >"$folder/Dockerfile"
  lab exec h1 docker build -q --network none -t "$1" "$folder" >"$folder/build.log" 2>&1 ||
    fail "$(tail -n 5 "$folder/build.log")"
  printf 'services: { one: { image: %s, command: "true", restart: "no", deploy: %s } }\n' "$1" \
    '{ placement: { constraints: [node.hostname==h3] } }' >"$folder/compose.yaml"
  lab spawn h1 ping "$folder/ping.log" ping -c 3000 -i 0.1 "$(lab addr h3)"
  begun=$(now_ms)
  (cd "$folder" && lab exec h1 "$MUSTER" up >up.log 2>&1) || fail "$(tail -n 5 "$folder/up.log")"
  RATE=$(($2 * 1000000 / ($(now_ms) - begun)))
  lab stop h1 ping
  # shellcheck disable=SC2046
  DELAY=$(median $(sed -n 's/.*time=\([0-9.]*\) ms/\1/p' "$folder/ping.log"))
}

# A line of 20 Mb/s whose modem queues up to half a second.
measure_images() {
  local RATE DELAY
  "$LAB_SCRIPTS/images.sh" load h3 "$IMAGE"
  lab exec outside tc qdisc add dev h3 root tbf rate 20mbit burst 64kb latency 500ms
  copy_image beside 50
  figure "an image over a line of 20 Mb/s" "$RATE" "the line (floor)" 2500 kB/s
  figure "round trip of other traffic meanwhile" "$DELAY" "size of the queue" 500 ms
  lab exec outside tc qdisc del dev h3 root
  lab stop h3 agent
  MUSTER_IMAGE_RATE=1000000 start_agent h3 "$WORK/h3.log"
  await 30 hosts_alive h1 3 || fail "h3 does not come back"
  copy_image limited 20
  figure "an image with --image-rate 1 MB, per second" "$RATE" "target (the limit)" 1000 kB
}

bench_wan() {
  overlay_tools || return 0
  with_muster || return 0
  form_behind_router
  measure_paths
  measure_pauses
  measure_images
}
