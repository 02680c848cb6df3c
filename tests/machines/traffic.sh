# shellcheck shell=bash
# The part `traffic` of run.sh: the benchmarks `burst` and `restarts`, under systemd and behind a firewall. Fails on any
# failed request. Timings are printed but not asserted. ROUNDS sets the number of repetitions (default 1).

readonly BENCH=$REPOSITORY/tests/bench BURST=$REPOSITORY/compose-examples/burst

in_burst() { laptop env -C "$BURST" "$@"; }

# Prints the summary of burst.py.
run_burst() {
  local enough failed recovered steady
  in_burst python3 -B load.py "$NET.11" >"$WORK/burst.csv" &&
    read -r enough failed recovered _ steady < <(python3 -B "$BENCH/burst.py" <"$WORK/burst.csv") || return
  cat "$WORK/burst.csv"
  echo "burst: enough replicas after $enough s, $failed failed, p99 recovered after $recovered s to $steady ms"
  [[ $enough != inf && $failed == 0 ]]
}

check_burst() {
  step "the burst example starts" in_burst "$WORK/muster" up --wait
  step "it scales up, and no request fails" run_burst
  tail -n 1 "$WORK/log"
  step "down" in_burst "$WORK/muster" down
}

start_echo() {
  on 1 'install -D /dev/stdin echo/pauses.py' <"$BENCH/pauses.py" &&
    on 1 'cd echo && cat >compose.yaml && muster up --wait' <<'FILE'
x-python: &python
  image: python:3.11-slim
  configs: [{ source: pauses, target: /pauses.py }]
  stop_signal: SIGKILL
services:
  client:
    <<: *python
    command: sleep 1d
    deploy: { placement: { constraints: [node.hostname==m1] } }
  server:
    <<: *python
    command: python3 /pauses.py serve
    expose: [7000]
    deploy: { placement: { constraints: [node.hostname==m2] } }
configs:
  pauses: { file: ./pauses.py }
FILE
}

# Runs a command while a container on m1 sends requests to one on m2, and prints the longest pause.
longest_pause() { # SERVER COMMAND…
  : >"$WORK/pause"
  { await 60 grep -q started "$WORK/pause" && "${@:2}" </dev/null >&2; } |
    on 1 "docker exec -i \$(docker ps -qf label=muster.service=client) python3 /pauses.py $1" >"$WORK/pause" &&
    tail -n 1 "$WORK/pause"
}

agent_pid() { on "$1" systemctl show -P MainPID muster; } # N

has_new_agent() { # N PID
  [[ $(agent_pid "$1") != "$2" ]] && on "$1" systemctl is-active --quiet muster
}

# Runs a command that ends the agent on m2 and then on m1, and waits for each successor.
replace_agents() { # COMMAND
  local n pid
  for n in 2 1; do
    pid=$(agent_pid "$n") && on "$n" "$1" && await 60 has_new_agent "$n" "$pid" || return
  done
}

# `upgrade` compares binaries, so one more byte makes a new version.
upgrade_agents() { echo >>"$WORK/muster" && muster cluster upgrade; }

datapath_pids() { on 1 pgrep -x muster-datapath && on 2 pgrep -x muster-datapath; }

has_new_datapaths() { datapath_pids >"$WORK/datapaths" && ! grep -xF "$1" "$WORK/datapaths"; } # PIDS

check_pause() { # WHEN SERVER COMMAND…
  step "no request fails $1" longest_pause "${@:2}"
  echo "longest pause $1: $(tail -n 1 "$WORK/log") ms"
}

check_restarts() {
  local before address
  before=$(datapath_pids)
  address=$(muster ps -p echo --json |
    python3 -c 'import json, sys; print(json.load(sys.stdin)["services"][1]["addresses"]["default"])')
  check_pause "while the agents keep running" server on 1 'for n in $(seq 20); do muster host ls; done'
  check_pause "while the agents restart" server replace_agents 'systemctl restart muster'
  # An agent that crashes leaves no interim resolver.
  check_pause "while the agents crash" "$address" replace_agents 'systemctl kill --kill-whom=main -s KILL muster'
  step "the datapaths have kept running" prints "$before" datapath_pids
  check_pause "during an upgrade" server upgrade_agents
  check "the datapaths were replaced" has_new_datapaths "$before"
}

try_traffic() {
  local round
  step "host add" muster host add "${MACHINES[@]/#/root@$NET.1}"
  for ((round = 1; round <= ${ROUNDS:-1}; round++)); do check_burst; done
  step "a client starts on m1, and its server on m2" start_echo
  for ((round = 1; round <= ${ROUNDS:-1}; round++)); do check_restarts; done
}
