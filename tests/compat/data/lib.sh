# What `record.sh` and `resume.sh` share: two hosts with their own /srv and a common NAS, and apps that each append
# lines to /data/log. Sourced with RELEASE and MUSTER set.
# shellcheck shell=bash

# The state contains the addresses of its hosts.
export MUSTER_LAB_NAME=${MUSTER_LAB_NAME:-compat} MUSTER_LAB_NET=32
source "$COMPAT/../lab/lib.sh"

# shellcheck disable=SC2034 # Both scripts use it.
readonly DATA=$COMPAT/releases/$RELEASE/data
readonly HOSTS=(h1 h2) NAS=/run/nas
WORK=$(mktemp -d)

clean_up() {
  if (($? != 0)); then tail -n 40 "$WORK"/*.log >&2 || true; fi
  lab down
  rm -rf "$WORK"
}
trap clean_up EXIT

muster() { lab exec h1 "$MUSTER" "$@"; }

check() { # WHAT CONDITION…
  await 120 "${@:2}" || { echo "FAILED: $1" >&2; exit 1; }
  echo "ok: $1"
}

mount_disks() { # HOST
  mkdir -p "$WORK/nas" "$WORK/srv-$1"
  lab exec "$1" mount --bind --mkdir "$WORK/nas" "$NAS"
  lab exec "$1" mount --bind "$WORK/srv-$1" /srv
}

start_hosts() {
  local host
  lab up "${#HOSTS[@]}"
  for host in "${HOSTS[@]}"; do
    mount_disks "$host"
    "$COMPAT/busybox.sh" "$host"
    "$LAB_SCRIPTS/images.sh" load "$host" restic/restic:0.18.1
  done
}

in_app() { # HOST APP COMMAND
  local container
  container=$(lab exec "$1" docker ps --quiet --filter "label=muster.app=$2")
  [[ -n $container ]] && lab exec "$1" timeout 60 docker exec "$container" sh -c "$3"
}

# Retries, because standby copies and backups pause and restart containers.
append() { await 60 in_app "$1" "$2" "echo $3 >>/data/log"; } # HOST APP WORD

# Succeeds if the app runs on the host, and its log has exactly these words.
has_log() { [[ $(in_app "$1" "$2" 'xargs </data/log' 2>/dev/null) == "$3" ]]; } # HOST APP WORDS

copy_has_line() { # HOST LINE
  lab exec "$1" sh -c 'grep -rqsx "$0" /var/lib/docker/volumes/*.standby/_data /srv/.*.standby-*' "$2"
}

count_updates() { grep -c "updated a standby copy copy=\"$2" "$WORK/$1.log" || true; } # HOST COPY

has_more_updates() { (($(count_updates "$1" "$2") > $3)); } # HOST COPY COUNT

# Waits until a standby copy has the line. Files appear before their update is complete, so it also waits for that.
await_standby() { # HOST COPY LINE
  check "$1 has a copy with \`$3\`" copy_has_line "$1" "$3"
  check "that copy is complete" has_more_updates "$1" "$2" "$(count_updates "$1" "$2")"
}

volumes_of() { lab exec "$1" docker volume ls --quiet; } # HOST

has_old_copy() { [[ $(volumes_of "$1") == *"$2.old-"* ]]; } # HOST VOLUME
