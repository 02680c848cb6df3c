# What synchronous copies cost PostgreSQL, beside its own synchronous standby, and how long commits stall. For
# `bench.sh`. Sourced after `standby.sh`.
# shellcheck shell=bash

PGBENCH_S=${PGBENCH_S:-15}
readonly PGBENCH_CLIENTS=(1 4) COMMITS_SCRIPT=$REPOSITORY/tests/cluster/support/commits.py

# In the host's network, so that PostgreSQL's own standby connects without any part of muster. With this interval,
# no update of the copy falls into a measurement.
start_postgres() { # FURTHER_RULES
  mkdir -p "$WORK/shop"
  cat >"$WORK/shop/compose.yaml" <<YAML
services:
  db:
    image: postgres:15
    network_mode: host
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    volumes: ['data:/var/lib/postgresql/data']
volumes:
  data:
    x-standby: { every: 1h, failover: auto, $1 }
YAML
  run_muster up
}

in_postgres() { # CMD…
  lab exec h2 docker exec -u postgres "$(lab exec h2 docker ps -q --filter label=muster.service=db)" "$@"
}

postgres_says() { [[ $(in_postgres psql -Atqc "$1" 2>/dev/null) == "$2" ]]; } # QUERY ANSWER

await_synchronous_standbys() { # N
  await 120 postgres_says "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'" "$1" ||
    fail "PostgreSQL does not have $1 synchronous standbys"
}

is_in_sync() { [[ $(lab exec h2 "$MUSTER" volume ls) == *'in sync'* ]]; }

await_in_sync() {
  await 300 is_in_sync || fail "the copy does not get in sync: $(lab exec h2 "$MUSTER" volume ls)"
  await_synchronous_standbys 1
}

start_native_standby() {
  lab exec h1 docker run -d --name native --network host -u postgres postgres:15 sh -ec \
    'pg_basebackup -Rc fast -D "$PGDATA" -d "$0"; exec postgres -p 5433 -k /tmp -c cluster_name=native' \
    "host=$(lab addr h2)" >/dev/null
  in_postgres psql -qc "ALTER SYSTEM SET synchronous_standby_names = native" -c 'SELECT pg_reload_conf()' >/dev/null
  await_synchronous_standbys 1
}

stop_native_standby() {
  in_postgres psql -qc "ALTER SYSTEM RESET synchronous_standby_names" -c 'SELECT pg_reload_conf()' >/dev/null
  lab exec h1 docker rm -fv native >/dev/null
  await_synchronous_standbys 0
}

# Adds the transactions per second for each number of clients to RATES.
run_pgbench() { # MODE N_SYNCHRONOUS_STANDBYS
  local clients
  for clients in "${PGBENCH_CLIENTS[@]}"; do
    in_postgres psql -qc CHECKPOINT
    RATES[$1$clients]+=" $(in_postgres pgbench -c "$clients" -T "$PGBENCH_S" 2>&1 | sed -n 's/^tps = \([0-9]*\).*/\1/p')"
    postgres_says "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'" "$2" ||
      fail "the synchronous standby changed during the measurement \`$1\`"
  done
}

measure_commit_rates() {
  local round clients
  local -A RATES
  for ((round = 0; round < ROUNDS; round++)); do
    start_postgres ''
    await_synchronous_standbys 0
    run_pgbench plain 0
    start_native_standby
    run_pgbench native 1
    stop_native_standby
    start_postgres 'sync: true'
    await_in_sync
    run_pgbench sync 1
  done
  for clients in "${PGBENCH_CLIENTS[@]}"; do
    figure_of "pgbench with sync, $clients at a time" "${RATES[sync$clients]}" "without sync" "${RATES[plain$clients]}" /s
    figure_of "the same" "${RATES[sync$clients]}" "synchronous standby" "${RATES[native$clients]}" /s
  done
}

has_commits_since() { awk -v since="$1" '$2 > since { n++ } END { exit n < 20 }' "$WORK/commits"; } # MILLISECONDS

# Prints the longest time between two commits during a command and until commits are confirmed again, in seconds.
longest_stall() { # CMD…
  local began
  began=$(now_ms)
  "$@" >&2
  await 120 has_commits_since "$(now_ms)" || fail "no commits after \`$*\`"
  seconds_of "$(sort -nk 3 "$WORK/commits" |
    awk -v since="$began" 'NR > 1 && $3 > since && $3 - last > gap { gap = $3 - last } { last = $3 } END { print gap }')"
}

restart_agent_of_postgres() { # HOST
  lab stop "$1" agent
  start_agent "$1" "$WORK/$1.log"
  await_in_sync
}

measure_stalls() {
  local stall
  in_postgres psql -qc 'CREATE ROLE client LOGIN SUPERUSER; CREATE TABLE log (n bigint PRIMARY KEY, text text)'
  lab spawn outside client "$WORK/commits" python3 "$COMMITS_SCRIPT" "$(lab addr h1)" "$(lab addr h2)"
  await 60 has_commits_since 0 || fail "the client cannot commit"
  stall=$(longest_stall restart_agent_of_postgres h1)
  figure "commits stall: the standby's agent restarts" "$stall" target 1.00 s
  stall=$(longest_stall restart_agent_of_postgres h2)
  figure "commits stall: the writer's agent restarts" "$stall" target 1.00 s
  stall=$(longest_stall lab kill h1)
  figure "commits stall: the standby loses power" "$stall" target 6.00 s
  lab boot h1
  start_agent h1 "$WORK/h1.log"
  await_in_sync
  stall=$(longest_stall lab kill h2)
  figure "commits stall: the writer loses power" "$stall" target 30.00 s
}

bench_postgres() {
  with_muster || return 0
  standby_cluster postgres:15
  create_original
  start_on_h2 db start_postgres
  mkdir -p "$WORK/witness"
  run_muster volume protect --witness "$WORK/witness" --yes --detach
  await 60 in_postgres pg_isready -qh 127.0.0.1 || fail "no database"
  # The first copy pauses the container.
  await 120 has_updates 1 || fail "no standby copy: $(tail -n 3 "$WORK/h1.log")"
  in_postgres sh -c 'echo "host replication all all trust" >>"$PGDATA/pg_hba.conf" && pg_ctl reload' >/dev/null
  in_postgres pgbench --initialize --quiet --scale 10 2>/dev/null
  measure_commit_rates
  measure_stalls
}
