#!/usr/bin/env bash
# Measures muster beside a floor and a peer in the same run: plain `docker run`, Docker Swarm, the
# reference implementation of Compose. Prints one line a figure: name, ours, floor or peer, ratio.
# What is not a figure goes to standard error. Takes a lab of its own and removes it.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
readonly HERE
source "$HERE/../lab/lib.sh"
source "$HERE/inputs.sh"
source "$HERE/start.sh"
source "$HERE/nomad.sh"
source "$HERE/overlay.sh"
source "$HERE/dns.sh"
source "$HERE/services.sh"
source "$HERE/previous.sh"
source "$HERE/soak.sh"
source "$HERE/export.sh"
source "$HERE/updates.sh"
source "$HERE/transfers.sh"
source "$HERE/adopt.sh"
source "$HERE/floating.sh"
source "$HERE/moves.sh"
source "$HERE/standby.sh"
source "$HERE/postgres.sh"
source "$HERE/snapshots.sh"
source "$HERE/backups.sh"
source "$HERE/web.sh"
source "$HERE/visits.sh"
source "$HERE/wan.sh"
source "$HERE/dashboard.sh"
source "$HERE/redeploy.sh"
source "$HERE/downtime.sh"
source "$HERE/compile.sh"
source "$HERE/burst.sh"
source "$HERE/restarts.sh"
source "$HERE/footprint.sh"

export MUSTER_LAB_NAME=bench
MUSTER=${MUSTER:-$REPOSITORY/target/package/muster-$HOSTTYPE}
ROUNDS=${ROUNDS:-5}
readonly REPLICAS=30 IMAGE=busybox:1 HOSTS=(h1 h2 h3) FIGURES_KEPT=$REPOSITORY/target/figures.tsv

usage() {
  cat >&2 <<'USAGE'
usage: bench.sh [FIGURE…]       figures: start failover memory redeploy downtime config large bombs dns
                                overlay wan idle services leaving plans export images adopt moves floating
                                standby pauses takeover postgres snapshots backups burst restarts gossip
                                examples web visits dashboard install deaths scale build updates (all of these; the
                                last three take ten to fifteen minutes each), soak (half an hour),
                stress (updates on a busy machine, two hours), previous (beside an earlier version)
environment:
  MUSTER   the binary (the static one in target/package); `-` measures only floors and peers
  MUSTER_PREVIOUS  the earlier version's binary, for `previous`
  ROUNDS   of most groups; the median is printed (5)
  BURST_RATE  requests a second after the jump of `burst` (10000)
  REDEPLOY_ROUNDS  the same of `redeploy` (9)
  DOWNTIME_ROUNDS  the same of `downtime` (7)
  SCALE_HOSTS  simulated hosts of `scale` (1000)
  SOAK_S   seconds of `soak` (1800)
  PGBENCH_S  seconds of each measurement of `postgres` (15)
  STANDBY_FILES  files of `standby` (1000000)
  UPDATES_S, UPDATES_RATE  seconds of `updates` (600), requests a second (1700)
  STRESS_RUNS, STRESS_S, STRESS_LOOPS  runs of `stress` (100), their seconds (40), busy loops (2 per core)
  EXAMPLES_S, EXAMPLES_RATE  the same for each of the `examples` (60, 100)
  DEATHS_ROUNDS  hosts, and containers, that die in `deaths` (5)
USAGE
  exit 2
}

say() { echo "bench: $*" >&2; }

fail() {
  say "$*"
  exit 1
}

figure() { # NAME OURS OTHER_NAME OTHER UNIT
  local ratio=-
  [[ -n $2 && -n $4 ]] || fail "no result for \"$1\""
  [[ $2 == - || $4 == - ]] || ratio=$(ratio "$2" "$4")
  printf '%-44s  ours %8s %-3s  %-22s %8s %-3s  ratio %s\n' "$1" "$2" "$5" "$3" "$4" "$5" "$ratio"
  keep_figure "$@"
}

# Like `figure`, with the values of all rounds: prints their medians, and then their ranges.
figure_of() { # NAME OURS OTHER_NAME OTHERS UNIT
  echo "$(figure "$1" "$(median_of "$2")" "$3" "$(median_of "$4")" "$5")  ranges $(range_of "$2"), $(range_of "$4")"
}

range_of() { xargs -n 1 <<<"${1:--}" | sort -g | sed -n '1p;$p' | uniq | paste -sd -; } # TEXT

# Prints the CPU time that the whole machine has used.
machine_cpu_ms() { awk '$1 == "cpu" { printf "%.0f", 10 * ($2 + $3 + $4 + $7 + $8) }' /proc/stat; }

# The same in target/figures.tsv, which `make sim` writes its part of.
keep_figure() { # NAME OURS OTHER_NAME OTHER UNIT
  local goal=- peer=- verdict=-
  if [[ $3 == target* ]]; then goal=$4; else peer="$3 $4"; fi
  if [[ $2 != - && $4 != - ]]; then
    verdict=$(awk -v a="$2" -v b="$4" -v unit="$5" \
      'BEGIN { good = unit ~ "/s$" ? a >= b : a <= b; print good ? "good" : "MISSED" }')
  fi
  printf 'bench\t%s\t%s %s\t%s\t%s\t%s\n' "$1" "$2" "$5" "$goal" "$peer" "$verdict" >>"$FIGURES_KEPT"
}

# Begins our part of the figures anew.
begin_figures() {
  local others
  others=$(grep '^sim' "$FIGURES_KEPT" 2>/dev/null || true)
  mkdir -p "$(dirname "$FIGURES_KEPT")"
  {
    printf 'source\tfigure\tours\tgoal\tpeer or model\tverdict\n'
    [[ -z $others ]] || printf '%s\n' "$others"
  } >"$FIGURES_KEPT.new"
  mv "$FIGURES_KEPT.new" "$FIGURES_KEPT"
}

with_muster() { [[ $MUSTER != - ]]; }

# --- memory ---------------------------------------------------------------------------------------

# Prints a field of a process's memory status in MB.
memory_mb() { # PID FIELD
  awk -v field="$2:" '$1 == field { printf "%.1f", $2 / 1024 }' "/proc/$1/status"
}

resident_mb() { memory_mb "$(lab pid "$1" agent)" VmRSS; } # HOST

# --- reading a Compose file -----------------------------------------------------------------------

write_ten_services() {
  local n
  mkdir -p "$WORK/ten"
  {
    echo 'services:'
    for ((n = 1; n <= 10; n++)); do
      cat <<YAML
  service$n:
    image: example/service:\${TAG:-1.$n}
    environment: { LEVEL: info, NUMBER: "$n", PEER: service$((n % 10 + 1)) }
    ports: ["$((8000 + n)):80"]
    volumes: ["data$n:/data"]
    networks: [front, back]
    healthcheck: { test: ["CMD", "true"], interval: 5s }
    deploy: { replicas: 2, resources: { limits: { memory: 64M } } }
YAML
    done
    echo 'networks: { front: {}, back: {} }'
    echo 'volumes:'
    for ((n = 1; n <= 10; n++)); do echo "  data$n: {}"; done
  } >"$WORK/ten/compose.yaml"
}

# Median milliseconds of 21 runs.
time_config() { # CMD…
  local n began runs=()
  for ((n = 0; n < 21; n++)); do
    began=${EPOCHREALTIME/[.,]/}
    (cd "$WORK/ten" && "$@" >/dev/null 2>"$WORK/config.log") || fail "$* failed: $(tail -n 3 "$WORK/config.log")"
    runs+=($((${EPOCHREALTIME/[.,]/} - began)))
  done
  awk -v us="$(median "${runs[@]}")" 'BEGIN { printf "%.1f", us / 1000 }'
}

bench_config() {
  local peer mine=- theirs=-
  write_ten_services
  if with_muster; then mine=$(time_config "$MUSTER" config); fi
  peer=$("$LAB_SCRIPTS/peer.sh")
  if [[ -n $peer ]]; then theirs=$(time_config "$peer" config); else say "no docker-compose to compare with"; fi
  figure "config of 10 services" "$mine" "docker compose" "$theirs" ms
  figure "config of 10 services" "$mine" "target" 20.0 ms
  if [[ $theirs != - ]]; then
    figure "config of 10 services" "$mine" "target: 0.2 of theirs" "$(awk -v a="$theirs" 'BEGIN { print a * 0.2 }')" ms
  fi
}

# Sets TOOK (seconds), PEAK (resident MB) and STATUS of one command, which may use 60 s and 4 GB.
take_peak() { # FOLDER CMD…
  local folder=$1
  shift
  STATUS=0
  (cd "$folder" && prlimit --data=4000000000 timeout 60 python3 - "$@") >"$WORK/peak" 2>"$WORK/peak.log" <<'PYTHON' || STATUS=$?
import resource, subprocess, sys, time
began = time.monotonic()
done = subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024
print(f"{time.monotonic() - began:.3f} {peak:.0f} {done.returncode}")
PYTHON
  if ((STATUS == 0)); then read -r TOOK PEAK STATUS <"$WORK/peak"; fi
}

bench_large() {
  local peer
  write_large "$WORK/large" 10000
  if with_muster; then
    take_peak "$WORK/large" "$MUSTER" config -q
    ((STATUS == 0)) || fail "muster does not load 10000 services: $(tail -n 3 "$WORK/peak.log")"
    figure "config of 10000 services" "$TOOK" "target" 2.000 s
    figure "config of 10000 services, peak" "$PEAK" "target" 500 MB
  fi
  peer=$("$LAB_SCRIPTS/peer.sh")
  [[ -n $peer ]] || return 0
  local mine=${TOOK:--} mine_peak=${PEAK:--}
  take_peak "$WORK/large" "$peer" config -q
  if ((STATUS != 0)); then
    say "docker compose ends with status $STATUS on 10000 services"
    return 0
  fi
  figure "config of 10000 services" "$mine" "docker compose" "$TOOK" s
  figure "config of 10000 services, peak" "$mine_peak" "docker compose" "$PEAK" MB
}

bench_bombs() {
  local name
  with_muster || return 0
  for name in "${BOMBS[@]}"; do
    write_bomb "$name" "$WORK/bombs/$name"
    take_peak "$WORK/bombs/$name" "$MUSTER" config -q
    # A timeout and a signal are no refusal.
    ((STATUS == 1)) || fail "bomb $name: muster ends with status $STATUS"
    figure "bomb $name refused ($PEAK MB)" "$TOOK" "target" 0.100 s
  done
}

# --- Plans -----------------------------------------------------------------------------------------

# What a Plan costs by the size of the cluster, as tests/sim measures it: in one process that does
# nothing else, optimised.
bench_plans() {
  local word hosts replicas services first again deaths memory name slowest
  with_muster || return 0
  say "building the simulator"
  (cd "$REPOSITORY" && cargo test --config=profile.dev.package.muster-{sim,model,logic}.opt-level=3 --locked -q \
    --workspace --test sim measure_plans -- --exact --ignored --nocapture) >"$WORK/plans" 2>&1 ||
    fail "plans: $(tail -n 3 "$WORK/plans")"
  while read -r word hosts replicas services first again deaths memory; do
    [[ $word == plan ]] || continue
    name="$replicas replicas of $services services on $hosts hosts"
    slowest=$(printf '%s\n' "$first" "$again" "$deaths" | sort -g | tail -n 1)
    say "$name: first $first s, as it is $again s, a tenth dies $deaths s, $memory MB," \
      "$(awk -v s="$slowest" -v n="$replicas" 'BEGIN { printf "%.1f", s * 1e6 / n }') us a replica"
    if ((replicas == 10000)); then
      figure "plan: $name" "$slowest" target 1 s
      figure "plan: $name, memory" "$memory" target 500 MB
    fi
  done <"$WORK/plans"
}

# --------------------------------------------------------------------------------------------------

finish() {
  local status=$?
  trap - EXIT
  # A second Ctrl-C must not leave daemons behind.
  trap '' INT TERM
  for MUSTER_LAB_NAME in bench bench-previous; do lab down || status=1; done
  rm -rf "${WORK:-}"
  exit "$status"
}

prepare_lab() {
  local host
  lab down
  lab up 3
  for host in "${HOSTS[@]}"; do "$LAB_SCRIPTS/images.sh" load "$host" "$IMAGE"; done
  write_app
  if with_muster; then form_cluster 3 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"; fi
}

# Reuses the tests' machines with systemd and SSH.
bench_install() {
  with_muster || return 0
  (cd "$REPOSITORY" && MUSTER_MEASURED=$MUSTER cargo test --workspace --locked --test cluster -- --ignored \
    machines::measure_three_machines) >"$WORK/install.log" 2>&1 || fail "no cluster: $(tail -n 20 "$WORK/install.log")"
  figure "three machines, until an app answers" "$(sed -n 's/^install_seconds //p' "$WORK/install.log")" target 60 s
}

# Prints the CPU time since boot in ticks: what the hypervisor gave to other machines, and the total.
cpu_ticks() { awk '$1 == "cpu" { for (n = 2; n <= 9; n++) all += $n; print $9, all }' /proc/stat; }

# Runs a group and reports its steal time, to help distinguish a noisy machine from a slow program.
run_group() { # NAME
  local stolen all stolen_after all_after
  read -r stolen all <<<"$(cpu_ticks)"
  "bench_$1"
  read -r stolen_after all_after <<<"$(cpu_ticks)"
  ((all_after > all)) || return 0
  say "$1: steal time was $((100 * (stolen_after - stolen) / (all_after - all))) %"
}

main() {
  local name wanted prepared=
  if (($#)); then wanted=("$@"); else wanted=(burst restarts gossip start failover memory redeploy downtime config large bombs dns overlay wan idle services leaving plans export images adopt moves standby pauses takeover postgres snapshots backups floating examples web visits dashboard install deaths scale build updates); fi
  for name in "${wanted[@]}"; do
    [[ $name =~ ^(burst|restarts|gossip|start|failover|memory|redeploy|downtime|config|large|bombs|dns|overlay|wan|idle|services|leaving|plans|export|images|adopt|moves|standby|pauses|takeover|postgres|snapshots|backups|floating|examples|web|visits|dashboard|install|deaths|scale|build|updates|stress|soak|previous)$ ]] || usage
  done
  if with_muster && [[ ! -x $MUSTER ]]; then fail "no $MUSTER; \`make bench\` builds it"; fi
  trap finish EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM
  WORK=$(mktemp -d "${TMPDIR:-/tmp}/muster-bench.XXXXXX")
  begin_figures
  for name in "${wanted[@]}"; do
    if [[ $name =~ ^(start|failover)$ ]]; then
      [[ -n $prepared ]] || prepare_lab
      prepared=yes
    else
      # What the figure before has left: idle daemons would wake up beside what is measured.
      lab down
      prepared=
    fi
    run_group "$name"
  done
}

main "$@"
