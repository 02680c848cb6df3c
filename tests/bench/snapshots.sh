# The downtime of a database during an update with a snapshot, for `bench.sh`. Sourced after `moves.sh`.
# shellcheck shell=bash

# Prints the downtime of an update in milliseconds.
update_database() { # OPTION…
  echo "services: {db: {environment: {VERSION: '$(now_ms)'}}}" >"$WORK/shop/compose.override.yaml"
  measure_downtime up --wait "$@"
  echo "$DOWN"
}

# 4 GB of idle files, and a table of almost 1 GB that takes the writes. That is the largest file that PostgreSQL makes.
measure_snapshot() { # FILE_SYSTEM
  local round plain=() guarded=() with without
  command -v "mkfs.$1" >/dev/null || fail "no mkfs.$1: install e2fsprogs and xfsprogs"
  lab up 1
  "$LAB_SCRIPTS/images.sh" load h1 postgres:15
  truncate -s 16G "$WORK/disk"
  "mkfs.$1" -q "$WORK/disk" >&2
  lab exec h1 sh -ec 'mount -o loop "$0" /var/lib/docker/volumes; rm "$0"' "$WORK/disk"
  form_cluster 1 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK/h1.log")"
  start_database ''
  run_muster exec -T db psql -qU postgres -c "CREATE UNLOGGED TABLE log AS
    SELECT n, repeat('x', 1000) AS text FROM generate_series(1, 850000) n" -c CHECKPOINT
  lab exec h1 sh -ec "cd $(volume_path h1); for n in 1 2 3 4; do head -c 1GB /dev/urandom >ballast\$n; done; sync"
  # The first shutdown writes more than later ones.
  update_database >/dev/null
  for ((round = 0; round < ROUNDS; round++)); do
    plain+=("$(update_database)")
    guarded+=("$(update_database --snapshot)")
    lab exec h1 sh -ec 'cd /var/lib/docker/volumes; test -s shop_data.old-*/_data/ballast4
      docker volume rm shop_data.old-*' >/dev/null || fail "there is no snapshot"
  done
  say "downtime on $1 in ms: ${plain[*]} without a snapshot, ${guarded[*]} with one"
  with=$(median "${guarded[@]}") without=$(median "${plain[@]}")
  figure "update with a snapshot of 5 GB on $1" "$(seconds_of "$with")" "without one" "$(seconds_of "$without")" s
  figure "the same" "$(seconds_of "$with")" target 2.00 s
}

bench_snapshots() {
  local system
  with_muster || return 0
  for system in xfs ext4; do
    measure_snapshot "$system"
    lab down
  done
}
