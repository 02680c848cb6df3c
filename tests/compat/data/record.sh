#!/usr/bin/env bash
# Writes `data/` of a release with its own program: the disks of two hosts and a NAS after a move, a takeover, a snapshot
# and a backup, with a witness and a folder that two apps share. Needs what the lab needs.
set -euo pipefail

COMPAT=$(realpath "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/..")
RELEASE=${1:?usage: record.sh RELEASE}
MUSTER=$("$COMPAT/released.sh" program "$RELEASE")
# shellcheck source=lib.sh
source "$COMPAT/data/lib.sh"

deploy() { # APP SOURCE VERSION [OPTION…]
  mkdir -p "$WORK/srv-h1/$1"
  cat >"$WORK/srv-h1/$1/compose.yaml" <<YAML
services:
  app:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    environment: { VERSION: "$3" }
    volumes: ["$2:/data"]
YAML
  if [[ $2 == data ]]; then echo 'volumes: { data: {} }' >>"$WORK/srv-h1/$1/compose.yaml"; fi
  muster -f "/srv/$1/compose.yaml" up "${@:4}"
}

deploy_on_h1() {
  local app
  muster node drain h2 --yes
  for app in moved taken upgraded; do
    deploy "$app" data 1
    append h1 "$app" first
  done
  for app in writer reader; do
    deploy "$app" /srv/shared 1
    append h1 "$app" "$app"
  done
  muster node activate h2
}

move() { # APP
  muster volume mv "$1_data" h2
  append h2 "$1" "$1-on-h2"
}

# The line `lost` only exists in the data that h2 sets aside when it returns.
take_over() {
  await_standby h1 taken_data taken-on-h2
  lab cut h2
  append h2 taken lost
  lab kill h2
  check "h1 takes over" has_log h1 taken "first taken-on-h2"
  append h1 taken after-takeover
  lab boot h2
  mount_disks h2
  start_agent h2 "$WORK/h2.log"
  check "h2 sets its old data aside" has_old_copy h2 taken_data
}

back_up() {
  echo "a secret of nobody" >"$WORK/password"
  muster backup set "$NAS/backups" --password-file "$WORK/password" --no-schedule
  muster backup run
  append h2 moved moved-after-backup
  append h1 writer shared-after-backup
}

# Docker keeps the labels of volumes in a database, so they are saved as text.
save_host() { # HOST
  local volumes
  mapfile -t volumes < <(volumes_of "$1")
  # shellcheck disable=SC2016 # It is a Go template.
  lab exec "$1" docker volume inspect "${volumes[@]}" \
    --format '{{.Name}}{{range $name, $value := .Labels}}{{"\t"}}{{$name}}={{$value}}{{end}}' >"$DATA/$1.volumes.tsv"
  lab exec "$1" tar -czC / --numeric-owner --exclude=restic-cache --exclude='*.sock' \
    var/lib/muster etc/muster srv "${volumes[@]/#/var/lib/docker/volumes/}" >"$DATA/$1.tar.gz"
}

start_hosts
mkdir "$WORK/nas/backups"
form_cluster 2 "$WORK"
deploy_on_h1
muster volume protect --every 10s --failover auto --witness "$NAS" --include /srv/shared --yes
move taken
take_over
move moved
deploy upgraded data 2 --snapshot
append h1 upgraded after-snapshot
back_up
await_standby h1 moved_data moved-after-backup
await_standby h2 taken_data after-takeover
await_standby h2 upgraded_data after-snapshot
await_standby h2 folder-shared shared-after-backup

for host in "${HOSTS[@]}"; do lab stop "$host" agent TERM; done
rm -rf "$DATA"
mkdir "$DATA"
date +%s >"$DATA/time"
for host in "${HOSTS[@]}"; do save_host "$host"; done
tar -czC "$WORK/nas" . >"$DATA/nas.tar.gz"
