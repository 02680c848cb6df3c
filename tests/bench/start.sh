# The start and the failover of thirty replicas, beside `docker run`, Swarm and Nomad, for `bench.sh`. Sourced.
# shellcheck shell=bash disable=SC2154

# Waits for a number of running containers on some hosts.
await_running() { # N HOST…
  local wanted=$1 deadline=$((SECONDS + 180)) host n
  shift
  while :; do
    n=0
    for host in "$@"; do n=$((n + $(running_on "$host"))); done
    if ((n == wanted)); then return; fi
    ((SECONDS < deadline)) || fail "after 180 s $n of $wanted containers run"
    sleep 0.5
  done
}

start_clock() { BEGAN_CPU=$(machine_cpu_ms) BEGAN=$(now_ms); }

# Sets TOOK, the seconds from `start_clock` to the last start of a container on some hosts, and COST, the machine's CPU
# seconds until now. The daemons' events are exact, and cost nothing while the machine is busy.
take_time() { # HOST…
  local began=$BEGAN host last
  COST=$(seconds_of $(($(machine_cpu_ms) - BEGAN_CPU)))
  last=$(for host in "$@"; do
    lab exec "$host" docker events --filter event=start --format '{{.TimeNano}}' \
      --since "$((began / 1000)).$(printf '%03d' "$((began % 1000))")000000" \
      --until "$(($(now_ms) / 1000 + 1))"
  done | sort -n | tail -n 1)
  [[ -n $last ]] || fail "no daemon reports a start"
  TOOK=$(seconds_of $((last / 1000000 - began)))
}

on_all_hosts() { # COMMAND…
  local host job jobs=()
  for host in "${HOSTS[@]}"; do
    lab exec "$host" "$@" >/dev/null &
    jobs+=($!)
  done
  for job in "${jobs[@]}"; do wait "$job"; done
}

clear_containers() {
  local host
  for host in "${HOSTS[@]}"; do
    lab exec "$host" sh -c 'docker ps -aq | xargs -r -n 10 -P 3 docker rm -f >/dev/null 2>&1' &
  done
  wait
}

# Plain `docker run`, a third on each host, the hosts side by side, four at a time. With a name, each host first creates
# that network for its containers, as every Compose tool has to.
start_floor() { # [NETWORK]
  local network=${1:-}
  start_clock
  on_all_hosts sh -c "${network:+docker network create $network &&} seq $((REPLICAS / ${#HOSTS[@]})) |
    xargs -P 4 -I{} docker run -d ${network:+--network $network} --stop-signal KILL $IMAGE sleep 3600"
  await_running "$REPLICAS" "${HOSTS[@]}"
  take_time "${HOSTS[@]}"
  clear_containers
  [[ -z $network ]] || on_all_hosts docker network rm "$network"
}

swarm_form() {
  local token n
  lab exec h1 docker swarm init --advertise-addr 10.77.0.11 >/dev/null
  token=$(lab exec h1 docker swarm join-token -q worker)
  for n in 2 3; do
    lab exec "h$n" docker swarm join --token "$token" 10.77.0.11:2377 >/dev/null
  done
}

swarm_leave() {
  local host
  for host in h3 h2 h1; do lab exec "$host" docker swarm leave --force >/dev/null; done
}

# `dnsrr`: virtual addresses need a kernel module that not every machine has.
swarm_start() { # [OPTION…]
  lab exec h1 docker service create --quiet --detach --name bench --no-resolve-image "$@" \
    --endpoint-mode dnsrr --stop-signal KILL --replicas "$REPLICAS" "$IMAGE" sleep 3600 >/dev/null
  await_running "$REPLICAS" "${HOSTS[@]}"
}

swarm_stop() {
  lab exec h1 docker service rm bench >/dev/null
  await_running 0 "${HOSTS[@]}"
  clear_containers
}

# If NETWORK is given, first creates it as an overlay network, as `docker stack deploy` does.
start_swarm() { # [NETWORK]
  local network=${1:-}
  swarm_form
  start_clock
  [[ -z $network ]] || lab exec h1 docker network create --driver overlay "$network" >/dev/null
  swarm_start ${network:+--network "$network"}
  take_time "${HOSTS[@]}"
  swarm_stop
  swarm_leave
}

write_app() {
  mkdir -p "$WORK/bench"
  cat >"$WORK/bench/compose.yaml" <<YAML
services:
  small:
    image: $IMAGE
    command: sleep 3600
    stop_signal: SIGKILL
    deploy:
      replicas: $REPLICAS
YAML
}

muster_at_h1() { (cd "$WORK/bench" && lab exec h1 "$MUSTER" "$@"); }

# `up` returns when every replica runs; docker is asked whether that is true.
muster_start() {
  muster_at_h1 up >"$WORK/up.log" 2>&1 || fail "\`muster up\` failed: $(tail -n 5 "$WORK/up.log")"
  await_running "$REPLICAS" "${HOSTS[@]}"
}

muster_stop() {
  muster_at_h1 down >"$WORK/down.log" 2>&1 || fail "\`muster down\` failed: $(tail -n 5 "$WORK/down.log")"
  await_running 0 "${HOSTS[@]}"
}

start_muster() {
  start_clock
  muster_start
  take_time "${HOSTS[@]}"
  muster_stop
}

# Nomad creates no Docker networks, so each host first creates NETWORK.
start_nomad() { # [NETWORK]
  local network=${1:-}
  nomad_form
  start_clock
  [[ -z $network ]] || on_all_hosts docker network create "$network"
  nomad_start "$network"
  take_time "${HOSTS[@]}"
  nomad_leave
  [[ -z $network ]] || on_all_hosts docker network rm "$network"
}

# Runs muster and its peers in turns, so that the machine's noise affects all of them. Sets TIMES by name.
compare() { # FIGURE OURS NAME:COMMAND…
  local round entry entries=("${@:3}")
  local -A costs=()
  declare -gA TIMES=()
  if with_muster; then entries+=("ours:$2"); fi
  for ((round = 1; round <= ROUNDS; round++)); do
    for entry in "${entries[@]}"; do
      ${entry#*:}
      TIMES[${entry%:*}]+=" $TOOK" costs[${entry%:*}]+=" $COST"
      say "round $round, ${entry%:*}: $TOOK s"
    done
  done
  for entry in "${@:3}"; do
    figure_of "$1" "${TIMES[ours]:-}" "${entry%:*}" "${TIMES[${entry%:*}]}" s
    figure_of "the same, CPU time of the machine" "${costs[ours]:-}" "${entry%:*}" "${costs[${entry%:*}]}" s
  done
}

bench_start() {
  local name="$REPLICAS replicas on 3 hosts, all running" floor
  find_nomad
  compare "$name" start_muster \
    "docker run (floor):start_floor" "docker run, network:start_floor floor" \
    "docker swarm:start_swarm" "docker swarm, network:start_swarm stack" \
    ${NOMAD:+Nomad:start_nomad "Nomad, network:start_nomad job"}
  floor=$(median_of "${TIMES[docker run, network]}")
  figure "$name" "$(median_of "${TIMES[ours]:-}")" "target: 1.05, network" \
    "$(awk -v floor="$floor" 'BEGIN { printf "%.2f", floor * 1.05 }')" s
}

# --- a host's cable is pulled ---------------------------------------------------------------------

failover() {
  (($(running_on h3) > 0)) || fail "no replica runs on h3"
  start_clock
  lab cut h3
  await_running "$REPLICAS" h1 h2
  take_time h1 h2
  lab heal h3
}

failover_muster() {
  muster_start
  failover
  # Duplicates on the returning host must be gone before the app is removed.
  await 60 hosts_alive h1 3 || fail "h3 did not come back"
  await_running "$REPLICAS" "${HOSTS[@]}"
  muster_stop
}

failover_swarm() {
  swarm_form
  swarm_start
  failover
  await_running "$REPLICAS" "${HOSTS[@]}"
  swarm_stop
  swarm_leave
}

failover_nomad() {
  nomad_form
  nomad_start
  failover
  nomad_leave
  # The agents have lost h3 too.
  if with_muster; then await 60 hosts_alive h1 3 || fail "h3 did not come back"; fi
}

bench_failover() {
  find_nomad
  compare "host cut off, all $REPLICAS running elsewhere" failover_muster \
    "docker swarm:failover_swarm" ${NOMAD:+Nomad:failover_nomad}
}
