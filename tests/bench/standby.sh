# The idle cost and the pauses of standby copies, and the time of a takeover, for `bench.sh`. Sourced after `moves.sh`.
# shellcheck shell=bash

STANDBY_FILES=${STANDBY_FILES:-1000000}
# Number of updates in each measurement.
readonly STANDBY_UPDATES=6

standby_cluster() { # IMAGE
  local host
  lab up 2
  for host in h1 h2; do "$LAB_SCRIPTS/images.sh" load "$host" "$1"; done
  rm -f "$WORK"/h[12].log
  form_cluster 2 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
}

# Runs a web server for the files of a volume, or updates it.
start_file_server() { # RULES_OF_VOLUME
  mkdir -p "$WORK/shop"
  cat >"$WORK/shop/compose.yaml" <<YAML
services:
  files:
    image: busybox:1
    command: httpd -f -h /data
    stop_signal: SIGKILL
    ports: ['8080:80']
    volumes: ['data:/data']
volumes:
  data: {$1}
YAML
  run_muster up
}

# The original is always on h2, and its copy on h1.
create_original() { lab exec h2 docker volume create shop_data >/dev/null; }

start_on_h2() { # SERVICE FUNCTION
  mkdir -p "$WORK/shop"
  echo "services: {$1: {deploy: {placement: {constraints: [node.hostname == h2]}}}}" >"$WORK/shop/compose.override.yaml"
  "$2" ''
  rm "$WORK/shop/compose.override.yaml"
  "$2" ''
}

await_updates() { # N SECONDS
  await "$2" has_updates "$(($(updates_of_copy) + $1))" || fail "the standby copy is not updated: $(tail -n 3 "$WORK/h1.log")"
}

longest_pause() {
  grep -o 'paused_ms=[0-9]*' "$WORK/h1.log" | tail -n "$STANDBY_UPDATES" | cut -d= -f2 | sort -n | tail -n 1
}

agents_cpu_ms() {
  local host
  for host in h1 h2; do
    lab exec "$host" sh -c 'cat "/proc/$(pgrep -of "^$0 agent")/stat"' "$MUSTER"
  done | awk -v hz="$(getconf CLK_TCK)" '{ sum += $14 + $15 } END { print sum * 1000 / hz }'
}

# Prints the share of a core that both agents together use in a minute, in percent.
agents_load() {
  local before
  before=$(agents_cpu_ms)
  sleep 60
  ratio "$(($(agents_cpu_ms) - before))" 600
}

# Empty files in folders of 1000, and 100 GB in sparse files, so that both copies fit on a small disk.
measure_large_folder() {
  local path base load scan n
  standby_cluster busybox:1
  create_original
  path=$(volume_path h2)
  lab exec h2 sh -ec "cd $path; truncate -s 1GB \$(seq -f large%g 100)
    for n in \$(seq $((STANDBY_FILES / 1000))); do mkdir \$n; (cd \$n; touch \$(seq 1000)); done"
  start_on_h2 files start_file_server
  scan=$(lab exec h2 bash -c "TIMEFORMAT='%U %S'; time find $path -size +1000G" 2>&1 | awk '{ print ($1 + $2) * 1000 }')
  base=$(agents_load)
  start_file_server 'x-standby: { every: 10s }'
  await_updates 3 3600
  load=$(agents_load)
  figure "copy of $STANDBY_FILES idle files, both agents" "$load" "without a copy" "$base" %
  load=$(awk -v a="$load" -v b="$base" 'BEGIN { printf "%.2f", a - b }')
  figure "the difference" "$load" "find every 10 s" "$(ratio "$scan" 100)" %
  figure "the same" "$load" target 1.00 %
  figure "longest pause while idle" "$(longest_pause)" target 0 ms
  for ((n = 0; n < STANDBY_UPDATES; n++)); do
    lab exec h2 sh -c "echo $n >$path/1/1"
    await_updates 1 120
  done
  lab exec h1 grep -q . "${path/shop_data/shop_data.standby}/shop_data/1/1" || fail "the change was not copied"
  figure "longest pause after one file changed" "$(longest_pause)" "one find" "$scan" ms
}

# PostgreSQL updates random rows of a 100 MB table, on a loop device.
measure_busy_database() { # FILE_SYSTEM
  local container began floor
  command -v "mkfs.$1" >/dev/null || fail "no mkfs.$1: install e2fsprogs, xfsprogs and btrfs-progs"
  standby_cluster postgres:15
  create_original
  truncate -s 4G "$WORK/disk"
  "mkfs.$1" -q "$WORK/disk" >&2
  lab exec h2 sh -ec 'mount -o loop "$0" "$1"; rm -rf "$0" "$1/lost+found"' "$WORK/disk" "$(volume_path h2)"
  start_on_h2 db start_database
  container=$(lab exec h2 docker ps -q --filter volume=shop_data)
  await 60 lab exec h2 docker exec "$container" psql -qU postgres -c "CREATE TABLE log AS
    SELECT n, repeat('x', 1000) AS text FROM generate_series(1, 87000) n; CREATE INDEX ON log (n)" || fail "no database"
  began=$(now_ms)
  lab exec h2 sh -c "docker pause $container && docker unpause $container" >/dev/null
  floor=$(($(now_ms) - began))
  start_database 'x-standby: { every: 10s }'
  container=$(lab exec h2 docker ps -q --filter volume=shop_data)
  await 20 lab exec h2 docker exec -d "$container" psql -qU postgres -c 'DO $$ BEGIN FOR i IN 1..100000 LOOP
    UPDATE log SET text = text WHERE n = (SELECT (random() * 87000)::int); COMMIT; PERFORM pg_sleep(0.005); END LOOP; END $$'
  await_updates "$((STANDBY_UPDATES + 1))" 600
  figure "longest pause of a busy database on $1" "$(longest_pause)" "docker pause, unpause" "$floor" ms
}

bench_standby() {
  if with_muster; then measure_large_folder; fi
}

bench_pauses() {
  local system
  with_muster || return 0
  for system in xfs btrfs ext4; do
    measure_busy_database "$system"
    lab down
  done
}

served_time() { lab exec outside curl -fsm 0.5 -o "$WORK/time" "http://$(lab addr h1):8080/time"; }

# From a power cut until the other host serves the data. Both hosts see the witness, as they would a NAS.
bench_takeover() {
  local cut
  with_muster || return 0
  standby_cluster busybox:1
  create_original
  lab spawn h2 writer "$WORK/writer.log" sh -c "cd $(volume_path h2); while sleep 0.1; do date +%s%3N >>time; done"
  start_on_h2 files start_file_server
  mkdir -p "$WORK/witness"
  run_muster volume protect --every 10s --failover auto --witness "$WORK/witness" --yes
  await_updates 3 120
  await 20 served_time || fail "the service does not answer"
  # Shortly before the next update, when the most is lost.
  sleep 6
  cut=$(now_ms)
  lab kill h2
  await 120 served_time || fail "no takeover: $(tail -n 3 "$WORK/h1.log")"
  figure "takeover with two hosts and a witness" "$(seconds_of "$(($(now_ms) - cut))")" target 30.00 s
  figure "writes that it lost" "$(seconds_of "$((cut - $(tail -n 1 "$WORK/time")))")" target 10.00 s
}
