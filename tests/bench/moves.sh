# How a volume reaches another host, for `bench.sh`: beside two passes of rsync, with the same database and under
# writes. And what a standby copy of it costs. Sourced.
# shellcheck shell=bash

# Size of the volume, and of what changes between two updates of its standby copy, in MB.
readonly VOLUME_MB=5000 REWRITTEN_MB=50

insert_row() { # CMD…
  "$@" psql -qU postgres -c 'INSERT INTO log VALUES (1)' >/dev/null 2>&1
}

# Prints the time of each confirmed write in milliseconds. Without a pause, this would use most of the machine.
write_rows() { # CMD…
  while :; do
    if insert_row "$@"; then now_ms; fi
    sleep 0.1
  done
}

run_database() { # HOST
  lab exec "$1" docker run -d --name db -e POSTGRES_HOST_AUTH_METHOD=trust \
    -v shop_data:/var/lib/postgresql/data postgres:15 >/dev/null
}

volume_path() { # HOST
  lab exec "$1" docker volume inspect -f '{{.Mountpoint}}' shop_data
}

# Runs muster on h1 in the app's folder. On failure, exits with the end of its output.
run_muster() { # ARGUMENT…
  (cd "$WORK/shop" && lab exec h1 "$MUSTER" "$@") >"$WORK/muster.log" 2>&1 ||
    fail "\`muster $*\` failed: $(tail -n 5 "$WORK/muster.log")"
}

# A database whose volume has the wanted size.
fill_volume() {
  run_database h1
  await 60 lab exec h1 docker exec db psql -qU postgres -c 'CREATE TABLE log (n integer)' 2>/dev/null ||
    fail "no database: $(lab exec h1 docker logs db 2>&1 | tail -n 3)"
  lab exec h1 sh -c "head -c ${VOLUME_MB}MB /dev/urandom >$(volume_path h1)/ballast"
}

# What a user without muster types. Sets TOOK and DOWN: milliseconds in total, and without the database.
move_by_hand() {
  local began stopped path
  lab exec h2 docker volume create shop_data >/dev/null
  path=$(volume_path h2)
  printf '%s\n' 'use chroot = no' 'uid = 0' 'gid = 0' '[data]' "path = $path" 'read only = no' >"$WORK/rsyncd.conf"
  lab spawn h2 rsync "$WORK/rsync.log" rsync --daemon --no-detach --config="$WORK/rsyncd.conf"
  await 20 lab exec h1 rsync -q "rsync://$(lab addr h2)/data/" 2>/dev/null || fail "no rsync: $(tail -n 3 "$WORK/rsync.log")"
  write_rows lab exec h1 docker exec db >/dev/null &
  local writer=$!
  began=$(now_ms)
  # Files of a running database vanish and change.
  lab exec h1 rsync -aHAXS "$(volume_path h1)/" "rsync://$(lab addr h2)/data/" >/dev/null 2>&1 || true
  kill "$writer"
  stopped=$(now_ms)
  lab exec h1 docker stop db >/dev/null
  lab exec h1 rsync -aHAXS --delete "$(volume_path h1)/" "rsync://$(lab addr h2)/data/"
  run_database h2
  await 60 insert_row lab exec h2 docker exec db || fail "the database does not run on h2"
  DOWN=$(($(now_ms) - stopped))
  TOOK=$(($(now_ms) - began))
  lab exec h2 docker rm -f db >/dev/null
  lab exec h2 docker volume rm shop_data >/dev/null
  lab exec h1 docker rm db >/dev/null
  lab stop h2 rsync
}

# Runs the database with muster, or updates it.
start_database() { # RULES_OF_VOLUME
  mkdir -p "$WORK/shop"
  cat >"$WORK/shop/compose.yaml" <<YAML
services:
  db:
    image: postgres:15
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck: { test: [CMD, pg_isready, -U, postgres], interval: 1s, retries: 30 }
volumes:
  data: {$1}
YAML
  run_muster up
}

# Runs a command of muster while a client writes rows. Sets TOOK and DOWN, as `move_by_hand` does.
measure_downtime() { # ARGUMENT…
  local began
  export -f write_rows insert_row now_ms
  rm -f "$WORK/rows"
  lab spawn h1 writer "$WORK/rows" bash -c "write_rows '$MUSTER' exec -p shop -T db"
  await 20 test -s "$WORK/rows" || fail "the database takes no rows"
  began=$(now_ms)
  run_muster "$@"
  TOOK=$(($(now_ms) - began))
  await 20 has_rows_since "$((began + TOOK))" || fail "the database takes no rows after \`muster $*\`"
  lab stop h1 writer
  DOWN=$(awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { print gap }' "$WORK/rows")
}

move_by_muster() {
  start_database ''
  measure_downtime volume mv shop_data h2
}

has_rows_since() { # MS
  [[ $(tail -n 1 "$WORK/rows") -gt $1 ]]
}

updates_of_copy() { grep -c 'updated a standby copy' "$WORK/h1.log"; }

has_updates() { # N
  (($(updates_of_copy) >= $1))
}

# Prints the MB that h1 received for its copy after a change.
send_changes() {
  local before
  start_database 'x-standby: { every: 10s }'
  await 300 has_updates 2 || fail "no standby copy: $(tail -n 3 "$WORK/h1.log")"
  before=$(updates_of_copy)
  lab exec h2 sh -c "head -c ${REWRITTEN_MB}MB /dev/urandom | dd of=$(volume_path h2)/ballast bs=1MB seek=1000 conv=notrunc" 2>/dev/null
  await 120 has_updates "$((before + 2))" || fail "the standby copy is not updated: $(tail -n 3 "$WORK/h1.log")"
  grep 'updated a standby copy' "$WORK/h1.log" | tail -n "+$((before + 1))" | grep -o ' sent=[0-9]*' |
    awk -F= '{ sum += $2 } END { printf "%.1f", sum / 1e6 }'
}

bench_moves() {
  local down=- speed=- sent=- by_hand_down by_hand_speed
  lab up 2
  for host in h1 h2; do "$LAB_SCRIPTS/images.sh" load "$host" postgres:15; done
  fill_volume
  move_by_hand
  by_hand_down=$DOWN by_hand_speed=$(awk -v ms="$TOOK" -v mb="$VOLUME_MB" 'BEGIN { printf "%.0f", 0.8 * 1000 * mb / ms }')
  if with_muster; then
    form_cluster 2 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
    move_by_muster
    down=$(seconds_of "$DOWN")
    speed=$(awk -v ms="$TOOK" -v mb="$VOLUME_MB" 'BEGIN { printf "%.0f", 1000 * mb / ms }')
    sent=$(send_changes)
  fi
  figure "a database of $VOLUME_MB MB moves, without writes for" "$down" "2 * rsync in two passes" "$(seconds_of "$((2 * by_hand_down))")" s
  figure "the same" "$down" target 10.00 s
  figure "the same, all in all" "$speed" "0.8 * rsync" "$by_hand_speed" MB/s
  figure "its standby copy, after $REWRITTEN_MB MB changed" "$sent" target 60.0 MB
}
