# What an idle host costs, how often real agents receive each change, and what simulating a large cluster costs,
# for `bench.sh`. Sourced.
# shellcheck shell=bash disable=SC2154

# Time for the agents to stop polling after the last change, and the length of a round. Five rounds span their longest
# regular timer.
readonly SETTLE_S=45 FOOTPRINT_S=60 GOSSIP_HOSTS=20

# Prints CPU time in microseconds, wake-ups, and bytes written to disk. The first includes threads that have ended.
totals_of() { # PID…
  python3 - "$@" <<'PYTHON'
import pathlib, re, sys, time
def field(name, files): return sum(int(re.search(rf"^{name}:\s+(\d+)", f.read_text(), re.M)[1]) for f in files)
folders = [pathlib.Path("/proc", pid) for pid in sys.argv[1:]]
cpu = sum(time.clock_gettime_ns(~int(folder.name) << 3 | 2) // 1000 for folder in folders)
children = sum(int(ticks) * 10_000 for folder in folders for ticks in (folder / "stat").read_text().split()[15:17])
threads = [status for folder in folders for status in folder.glob("task/*/status")]
print(cpu + children, field("voluntary_ctxt_switches", threads), field("write_bytes", [f / "io" for f in folders]))
PYTHON
}

bench_memory() {
  local round who agent datapath cpu woken written first name="idle host, $REPLICAS replicas"
  local -A pids=() before=() cpus=() wakeups=() writes=()
  with_muster || return 0
  prepare_lab
  muster_start
  agent=$(lab pid h1 agent)
  datapath=$(pgrep --parent "$agent" muster-datapath)
  pids=([ours]="$agent $datapath" [dockerd]=$(lab pid h1 dockerd))
  sleep "$SETTLE_S"
  # shellcheck disable=SC2086
  for ((round = 1; round <= ROUNDS; round++)); do
    for who in ours dockerd; do before[$who]=$(totals_of ${pids[$who]}); done
    sleep "$FOOTPRINT_S"
    for who in ours dockerd; do
      read -ra first <<<"${before[$who]}"
      read -r cpu woken written <<<"$(totals_of ${pids[$who]})"
      cpus[$who]+=" $(ratio $((cpu - first[0])) $((FOOTPRINT_S * 10000)))"
      wakeups[$who]+=" $(((woken - first[1]) / FOOTPRINT_S))"
      writes[$who]=$((${writes[$who]:-0} + (written - first[2]) * 86400 / (FOOTPRINT_S * ROUNDS)))
    done
  done
  figure_of "$name, CPU" "${cpus[ours]}" "dockerd beside it" "${cpus[dockerd]}" %
  figure "$name, mean CPU" "$(xargs -n 1 <<<"${cpus[ours]}" | awk '{ sum += $1 } END { printf "%.3f", sum / NR }')" target 0.2 %
  figure_of "$name, wake-ups per second" "${wakeups[ours]}" "dockerd beside it" "${wakeups[dockerd]}" ''
  figure "$name, written per day" "$(ratio "${writes[ours]}" 1000000)" target 20 MB
  figure "$name, resident agent" "$(memory_mb "$agent" VmRSS)" "dockerd beside it" "$(memory_mb "${pids[dockerd]}" VmRSS)" MB
  figure "$name, resident agent" "$(memory_mb "$agent" VmRSS)" target 30 MB
  figure "$name, data of the agent" "$(memory_mb "$agent" RssAnon)" "dockerd beside it" "$(memory_mb "${pids[dockerd]}" RssAnon)" MB
  figure "$name, data of the datapath" "$(memory_mb "$datapath" RssAnon)" - - MB
}

# Prints how many changes all hosts have received, and how many of them were new.
received_changes() {
  local n
  for ((n = 1; n <= GOSSIP_HOSTS; n++)); do
    lab exec "h$n" curl -fsS --unix-socket /run/muster.sock http://muster/metrics
  done | awk '/^muster_gossip_received_changes/ { all += $2 } /^muster_gossip_new_changes/ { new += $2 } END { print all, new }'
}

bench_gossip() {
  local round before after copies=
  with_muster || return 0
  form_hosts "$GOSSIP_HOSTS" "$IMAGE" 2>"$WORK/form.log"
  write_app
  for ((round = 1; round <= ROUNDS; round++)); do
    read -ra before <<<"$(received_changes)"
    { muster_at_h1 up && muster_at_h1 down; } >"$WORK/up.log" 2>&1 || fail "$(tail -n 5 "$WORK/up.log")"
    read -ra after <<<"$(received_changes)"
    copies+=" $(ratio $((after[0] - before[0])) $((after[1] - before[1])))"
  done
  figure_of "copies of each change, $GOSSIP_HOSTS agents" "$copies" floor 1 ''
  figure_of "copies of each change, $GOSSIP_HOSTS agents" "$copies" target 2 ''
}

bench_scale() {
  local cpu memory hosts=${SCALE_HOSTS:-1000}
  with_muster || return 0
  make -C "$REPOSITORY" scale HOSTS="$hosts" PART=replicas >"$WORK/scale.log" 2>&1 || fail "$(tail -n 5 "$WORK/scale.log")"
  read -r cpu memory < <(sed -n 's/ s of processor time,\(.*\) MB at most$/\1/p' "$WORK/scale.log") ||
    fail "the simulator printed no figures"
  figure "simulating $hosts hosts, CPU time" "$cpu" target 900 s
  figure "simulating $hosts hosts, peak memory" "$memory" target 4000 MB
}
