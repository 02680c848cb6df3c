#!/usr/bin/env bash
# Checks that this version uses the standby copy, the backup repository, the Git source and the sites that a release
# wrote (`state.sh`): starts h1 with the old files on a real Docker host, and recovers from the loss of h2. Needs what
# the lab needs. `state.rs` checks the rest of these files.
set -euo pipefail

COMPAT=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
readonly STATE=$COMPAT/releases/${1:?usage: restore.sh RELEASE PROGRAM}/state
MUSTER=$(realpath "${2:?usage: restore.sh RELEASE PROGRAM}")
# The state contains the address of its host.
export MUSTER_LAB_NAME=${MUSTER_LAB_NAME:-compat} MUSTER_LAB_NET=32
source "$COMPAT/../lab/lib.sh"

readonly NAS=/run/nas VOLUME=notes_data.standby
WORK=$(mktemp -d)

clean_up() {
  if (($? != 0)); then tail -n 40 "$WORK/h1.log" >&2 || true; fi
  lab down
  rm -rf "$WORK"
}
trap clean_up EXIT

muster() { lab exec h1 "$MUSTER" "$@"; }

check() { # WHAT CONDITION…
  await 60 "${@:2}" || { echo "FAILED: $1" >&2; exit 1; }
  echo "ok: $1"
}

copy_files() {
  (umask 077 && lab exec h1 cp -r --no-preserve=mode "$STATE"/h1/* /var/lib/muster)
  lab exec h1 install -m 600 "$STATE/state.key" /etc/muster/state.key
  lab exec h1 mkdir "$NAS"
  lab exec h1 tar -xzf "$STATE/nas.tar.gz" -C "$NAS"
  local labels
  mapfile -t labels <"$STATE/standby.labels"
  lab exec h1 docker volume create "${labels[@]/#/--label=}" "$VOLUME"
  lab exec h1 tar -xzf "$STATE/standby.tar.gz" --numeric-owner -C "/var/lib/docker/volumes/$VOLUME"
}

# `state.rs` verifies certificates, with the clock set back.
serves() { # SITE TEXT
  [[ $(lab exec outside curl -fsk -m 5 --resolve "$1:443:$(lab addr h1)" "https://$1/") == "$2" ]]
}

has_owner() { [[ $(muster -p notes exec -T web stat -c %u /data/index.html) == "$1" ]]; }

has_secret() { [[ $(muster -p notes exec -T web cat /run/secrets/password) == "a secret of nobody" ]]; }

has_copy() { muster volume promote notes_data --dry-run >/dev/null 2>&1; }

push_commit() {
  lab exec h1 git clone -q "$NAS/docs.git" "$WORK/docs"
  sed -i s/post/blog/ "$WORK/docs/compose.yaml"
  git -C "$WORK/docs" -c user.name=muster -c user.email=muster@example.org commit -qam "Rename the service"
  lab exec h1 git -C "$WORK/docs" push -q
}

runs_commit() { muster -p docs exec -T blog true 2>/dev/null; }

lab up 1
"$COMPAT/busybox.sh" h1
"$LAB_SCRIPTS/images.sh" load h1 restic/restic:0.18.1
copy_files
snapshot=$(lab exec h1 ls "$NAS/backups/snapshots")
start_agent h1 "$WORK/h1.log"

check "the standby copy is found" has_copy
# The services only start once h2 is removed, because h1 alone is not a majority.
muster volume promote notes_data --yes --detach
muster node rm h2 --force --yes
check "the site serves the standby copy" serves notes.example.org standby
check "so does the site with its own certificate" serves own.example.org standby
check "the file has its owner" has_owner 33
check "the container has the stored secret" has_secret

muster restore notes --at "${snapshot:0:8}" --yes
check "the site serves the backup" serves notes.example.org backup
muster backup run notes

push_commit
muster deploy sync docs
check "the next commit is deployed" runs_commit
