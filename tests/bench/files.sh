# Peak memory for moving and backing up a million small files, for `bench.sh`. Sourced.
# shellcheck shell=bash

readonly FOLDERS=1000 FILES_PER_FOLDER=1000

write_files() { # HOST
  lab exec "$1" python3 - "$(volume_path "$1")" "$FOLDERS" "$FILES_PER_FOLDER" <<'PYTHON'
import os, pathlib, sys
for number in range(int(sys.argv[2])):
    folder = pathlib.Path(sys.argv[1], f"album-{number}")
    folder.mkdir()
    for file in range(int(sys.argv[3])):
        (folder / f"thumbnail-{file}.jpg").write_bytes(os.urandom(100))
PYTHON
}

# Prints the peak RSS of the larger agent, in MB.
agents_peak_mb() {
  local host
  for host in h1 h2; do
    memory_mb "$(lab pid "$host" agent)" VmHWM
    echo
  done | sort -g | tail -n 1
}

# Prints the peak RSS of restic on a host in MB, sampled until PID exits.
restic_peak_mb() { # HOST PID
  while kill -0 "$2" 2>/dev/null; do
    # A process may exit before its status is read.
    lab exec "$1" sh -c 'cat /proc/[0-9]*/status 2>/dev/null' || true
    sleep 1
  done | awk '$1 == "Name:" { name = $2 } name == "restic" && $1 == "VmHWM:" && $2 > peak { peak = $2 }
    END { if (!peak) exit 1; printf "%.1f", peak / 1024 }'
}

# Backs up to a new repository, with these variables for restic.
measure_backup() { # LABEL [VARIABLE=VALUE…]
  local backup restic repository
  repository=$(mktemp -d "$WORK/backups.XXXXXX")
  printf '%s\n' "${@:2}" >"$WORK/restic.env"
  run_muster backup set "$repository" --password-file "$WORK/password" --env-file "$WORK/restic.env"
  run_muster backup run &
  backup=$!
  restic=$(restic_peak_mb h2 "$backup") || fail "restic did not run on h2"
  wait "$backup"
  figure "backing them up, restic peak RSS, $1" "$restic" target 150 MB
}

bench_files() {
  local host files=$((FOLDERS * FILES_PER_FOLDER))
  with_muster || return 0
  lab up 2
  for host in h1 h2; do "$LAB_SCRIPTS/images.sh" load "$host" "$IMAGE" restic/restic:0.18.1; done
  form_cluster 2 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
  lab exec h1 docker volume create shop_data >/dev/null
  write_files h1
  mkdir -p "$WORK/shop"
  cat >"$WORK/shop/compose.yaml" <<YAML
services:
  photos: { image: '$IMAGE', command: sleep infinity, stop_signal: SIGKILL, volumes: ['data:/data'] }
volumes:
  data:
YAML
  run_muster up
  run_muster volume mv shop_data h2
  (($(lab exec h2 find "$(volume_path h2)" -type f | wc -l) == files)) || fail "files are missing on h2"
  figure "moving $files files, agent peak RSS" "$(agents_peak_mb)" target 150 MB

  echo benchmark >"$WORK/password"
  measure_backup "low-memory settings" \
    GOGC=10 GOMAXPROCS=1 GOMEMLIMIT=90MiB RESTIC_COMPRESSION=off RESTIC_PACK_SIZE=4
  measure_backup "default settings"
  figure "after the backups, agent peak RSS" "$(agents_peak_mb)" target 150 MB
}
