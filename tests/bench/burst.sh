# A jump from 100 to 10,000 requests per second at compose-examples/burst, for `bench.sh`. The floor is the same jump
# with all replicas running already. Sourced.
# shellcheck shell=bash

BURST_RATE=${BURST_RATE:-10000}

in_burst() { (cd "$REPOSITORY/compose-examples/burst" && lab exec "$@"); } # HOST COMMAND…

# Prints the summary of burst.py, and the machine's CPU time per request in microseconds.
jump() { # NAME
  local file=$REPOSITORY/target/burst/$1 before
  before=$(machine_cpu_ms)
  in_burst outside python3 -B load.py "$(lab addr h1)" --rate "$BURST_RATE" --seconds 20 >"$file.csv"
  echo "$(python3 -B "$HERE/burst.py" <"$file.csv") $((($(machine_cpu_ms) - before) * 1000 / (20 * BURST_RATE)))"
  python3 -B "$REPOSITORY/compose-examples/shop/load/draw.py" <"$file.csv" >"$file.svg"
}

bench_burst() {
  local round kind n values name="burst to $BURST_RATE/s"
  local -A all=()
  with_muster || return 0
  mkdir -p "$REPOSITORY/target/burst"
  form_hosts 3 python:3.11-slim
  for ((round = 1; round <= ROUNDS; round++)); do
    in_burst h1 "$MUSTER" up --wait >"$WORK/up.log" 2>&1 || fail "$(tail -n 5 "$WORK/up.log")"
    for kind in ours floor; do
      read -ra values <<<"$(jump "$kind-$round")"
      say "burst, round $round, $kind: ${values[*]}"
      for n in "${!values[@]}"; do all[$kind$n]+=" ${values[n]}"; done
    done
    in_burst h1 "$MUSTER" down >"$WORK/down.log" 2>&1 || fail "$(tail -n 5 "$WORK/down.log")"
  done
  figure_of "$name, enough replicas" "${all[ours0]}" target 5 s
  figure_of "$name, failed requests" "${all[ours1]}" "scaled before (floor)" "${all[floor1]}" ''
  figure_of "$name, p99 recovered" "${all[ours2]}" target 10 s
  figure_of "$name, p99 recovered" "${all[ours2]}" "scaled before (floor)" "${all[floor2]}" s
  figure_of "$name, steady p99" "${all[ours4]}" "before the jump" "${all[ours3]}" ms
  figure_of "$name, machine's CPU per request" "${all[ours5]}" "scaled before (floor)" "${all[floor5]}" us
  say "tables and pictures are in target/burst"
}
