# shellcheck shell=bash
# The part `pair` of run.sh: two machines with a witness, and an app whose data is a folder in a home directory.

in_notes() { muster exec -p notes -T notes sh -c "$1"; }

has_notes() { prints "$1" machine_of notes && prints "$2" in_notes 'echo $(cat /data/log)'; } # N TEXT

start_notes() {
  on 1 'mkdir notes && cd notes && cat >compose.yaml && muster up' <<'FILE'
services:
  notes:
    image: busybox:1
    command: [sh, -c, 'trap "echo stopped >>/data/log; exit" TERM; sleep 1d & wait']
    volumes: ['./data:/data']
FILE
}

try_pair() {
  step "host add" muster host add "root@$NET.11" "root@$NET.12"
  step "an app starts on m1" start_notes
  step "volume protect" muster volume protect -y --every 1h --failover auto --witness /mnt/nas --timeout 3m
  step "it writes after the first copy" in_notes 'echo late >/data/log'
  step "m1 shuts down" on 1 systemd-run --on-active=1 systemctl poweroff
  check "m2 takes over with all writes" has_notes 2 'late stopped'
  step "m1 boots" machines boot 1
  check "its folder names the new host" mentions moved-to-m2 on 1 readlink notes/data
  step "it gets a copy" muster volume protect --timeout 3m
  check "whatif predicts a takeover" mentions 'to `m1`, after' muster host whatif m2
  step "m2 loses its power" machines kill 2
  check "m1 takes over" has_notes 1 'late stopped'
  step "m2 boots" machines boot 2
  step "it gets a copy" muster volume protect --timeout 3m
  step "the folder moves to m2" muster volume mv /root/notes/data m2
  check "the app has followed" has_notes 2 'late stopped stopped'
}
