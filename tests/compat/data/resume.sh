#!/usr/bin/env bash
# Starts this version on the disks that `record.sh` saved from a release. Checks that each app continues on the right
# host with all its data, and that the snapshot, the backups, the old copies and the witness still work.
set -euo pipefail

COMPAT=$(realpath "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/..")
RELEASE=${1:?usage: resume.sh RELEASE PROGRAM}
MUSTER=$(realpath "${2:?usage: resume.sh RELEASE PROGRAM}")
# shellcheck source=lib.sh
source "$COMPAT/data/lib.sh"

restore_host() { # HOST
  local columns labels
  while IFS=$'\t' read -ra columns; do
    labels=("${columns[@]:1}")
    lab exec "$1" docker volume create "${labels[@]/#/--label=}" "${columns[0]}" >/dev/null </dev/null
  done <"$DATA/$1.volumes.tsv"
  lab exec "$1" tar -xzf "$DATA/$1.tar.gz" --numeric-owner -C /
}

# Snapshots and old copies expire, so the agents' clocks continue from the time of the recording.
start_agents() {
  local host clock=(
    "LD_PRELOAD=$(faketime -m -f +0 printenv LD_PRELOAD)" FAKETIME_DONT_FAKE_MONOTONIC=1
    "FAKETIME=$(printf %+d $(($(<"$DATA/time") - $(date +%s))))"
  )
  for host in "${HOSTS[@]}"; do
    # libfaketime leaves files there, named after process ids, which repeat in each host.
    lab exec "$host" mount -t tmpfs tmpfs /dev/shm
    lab spawn "$host" agent "$WORK/$host.log" env "${clock[@]}" "$MUSTER" agent
  done
}

keeps_volumes() { # HOST
  ! cut -f1 "$DATA/$1.volumes.tsv" | grep -vxFf <(volumes_of "$1")
}

runs_only() { # HOST APPS
  [[ $(lab exec "$1" docker ps --filter label=muster.app --format '{{.Label "muster.app"}}' | sort | xargs) == "$2" ]]
}

has_version() { [[ $(in_app h1 upgraded 'echo $VERSION') == "$1" ]]; }

predicts_takeover() { [[ $(muster node whatif h2) == *"after 20 s"* ]]; }

start_hosts
tar -xzf "$DATA/nas.tar.gz" -C "$WORK/nas"
for host in "${HOSTS[@]}"; do restore_host "$host"; done
start_agents

check "the moved volume is on h2" has_log h2 moved "first moved-on-h2 moved-after-backup"
check "the copy that took over is in use" has_log h1 taken "first taken-on-h2 after-takeover"
check "the upgraded app has its newest data" has_log h1 upgraded "first after-snapshot"
for app in writer reader; do
  check "\`$app\` has the shared folder" has_log h1 "$app" "writer reader shared-after-backup"
done
check "h1 runs nothing else" runs_only h1 "reader taken upgraded writer"
check "h2 runs nothing else" runs_only h2 moved
for host in "${HOSTS[@]}"; do check "$host has all its volumes and copies" keeps_volumes "$host"; done

muster -p upgraded rollback --with-data --yes
check "the snapshot is restored" has_log h1 upgraded first
check "with the version that ran on it" has_version 1

muster volume promote "$(volumes_of h2 | grep '^taken_data\.old-')" h2 --yes
check "the data from before the takeover is recovered" has_log h1 taken "first taken-on-h2 lost"

muster restore moved --yes
check "the backup of the volume is restored" has_log h2 moved "first moved-on-h2"
muster restore writer --yes
check "the backup of the folder is restored" has_log h1 reader "writer reader"

muster volume mv /srv/shared h2
for app in writer reader; do check "\`$app\` moves with the folder" has_log h2 "$app" "writer reader"; done

append h2 moved resumed
await_standby h1 moved_data resumed
check "h1 is ready to take over" predicts_takeover
lab kill h2
check "the witness lets h1 take over" has_log h1 moved "first moved-on-h2 resumed"
