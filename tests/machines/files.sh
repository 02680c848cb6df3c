# The part `files` of `run.sh`: peak memory while a million small files move and are backed up. Sourced.
# shellcheck shell=bash

readonly FOLDERS=1000 FILES_PER_FOLDER=1000 MEMORY_MAX_MB=150 PHOTOS=/var/lib/docker/volumes/photos_data/_data

write_files() { # N
  on "$1" docker volume create photos_data && on "$1" python3 - "$PHOTOS" "$FOLDERS" "$FILES_PER_FOLDER" <<'PYTHON'
import os, pathlib, sys
for number in range(int(sys.argv[2])):
    folder = pathlib.Path(sys.argv[1], f"album-{number}")
    folder.mkdir()
    for file in range(int(sys.argv[3])):
        (folder / f"thumbnail-{file}.jpg").write_bytes(os.urandom(100))
PYTHON
}

# Prints and checks the highest peak RSS in the /proc/PID/status files on standard input.
check_memory() { # WHAT
  local peak
  peak=$(awk '$1 == "VmHWM:" && $2 > peak { peak = $2 } END { printf "%.0f", peak * 1024 / 1e6 }')
  step "$1 peaks at $peak MB" test "$peak" -gt 0 -a "$peak" -lt "$MEMORY_MAX_MB"
}

try_files() {
  local n
  cat >"$WORK/photos.yaml" <<YAML
name: photos
services:
  gallery: { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, volumes: ['data:/data'] }
volumes:
  data:
YAML
  step "the files are written on m1" write_files 1
  step "up" muster -f "$WORK/photos.yaml" up
  step "they move to m3" muster volume mv photos_data m3
  step "all have arrived" prints "$((FOLDERS * FILES_PER_FOLDER))" on 3 "find $PHOTOS -type f | wc -l"

  echo secret >"$WORK/password"
  step "backup set" muster backup set /mnt/nas --password-file "$WORK/password" --no-schedule
  on 3 'cat >/root/sample.sh' <<'SHELL'
while sleep 0.5; do
  for pid in $(pgrep -x restic); do grep VmHWM "/proc/$pid/status"; done
done >/root/samples
SHELL
  step "m3 samples restic's memory" on 3 systemd-run sh /root/sample.sh
  step "backup run" muster backup run photos
  on 3 cat /root/samples | check_memory restic
  for n in 1 3; do
    on "$n" 'cat "/proc/$(systemctl show -P MainPID muster)/status"' | check_memory "the agent of m$n"
  done
}
