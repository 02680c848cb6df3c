#!/usr/bin/env bash
# Writes `state/` and `metrics.tsv` of a release with its own program: forms a cluster of two real Docker hosts, uses
# everything that agents keep on disk, saves API responses, and copies the files of h1. Needs what the lab needs.
set -euo pipefail

COMPAT=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
RELEASE=${1:?usage: state.sh RELEASE}
# Tokens contain the address of their host, which the tests have to have too.
export MUSTER_LAB_NAME=${MUSTER_LAB_NAME:-compat} MUSTER_LAB_NET=32
source "$COMPAT/../lab/lib.sh"

readonly CENTURY=876000h
readonly STATE=$COMPAT/releases/$RELEASE/state
# A folder that both hosts mount, with the backup repository and a Git repository.
readonly NAS=/run/nas
MUSTER=$("$COMPAT/released.sh" program "$RELEASE")
WORK=$(mktemp -d)
ROUTES=(status nodes operators ca provider "audit?limit=1000" networks apps apps/shop apps/shop/jobs apps/shop/history
  apps/shop/revision apps/shop/revisions/1 apps/shop/diff/1/2)
COMMANDS=("project ls" "deploy ls" "deploy status docs" "dashboard sessions")

clean_up() {
  lab down
  rm -rf "$WORK"
}
trap clean_up EXIT

on() { # HOST ARGUMENT…
  (cd "$WORK" && lab exec "$1" "$MUSTER" "${@:2}")
}

operator() { # ARGUMENT…
  (cd "$WORK" && lab exec outside env "HOME=$WORK/home" "$MUSTER" "$@")
}

ask() { # HOST PATH
  lab exec "$1" curl -fsS --unix-socket /run/muster.sock "http://muster$2"
}

write_app() { # LEVEL
  cat >"$WORK/compose.yaml" <<YAML
name: shop
services:
  web:
    image: busybox:1
    command: [httpd, -f, -p, "80", -h, /data]
    stop_signal: SIGKILL
    cpus: 0.1
    environment: { LEVEL: $1 }
    ports: ["8080:80"]
    configs: [{ source: page, target: /page }]
    secrets: [key]
    volumes: ["data:/data"]
  idle:
    image: busybox:1
    command: [sleep, "100000"]
    stop_signal: SIGKILL
    cpus: 0.1
    x-autoscale: { min: 1, max: 3, cpu: 80 }
    x-health: { exec: ["true"] }
jobs:
  tidy: { image: "busybox:1", command: [echo, tidied], triggers: { manual: true } }
  backup: { image: "busybox:1", command: [echo, saved], triggers: { schedule: ["@yearly"] } }
configs:
  page: { content: "a page" }
secrets:
  key: { file: ./key }
volumes:
  data: {}
YAML
}

use_all() {
  on h2 node label h2 zone=b
  on h1 ca rotate --yes
  echo "a secret of nobody" >"$WORK/key"
  write_app low
  on h1 up
  write_app high
  on h1 up
  on h1 job run tidy --wait
  on h1 run --interactive=false web true
  printf 'services: {post: {image: "busybox:1", command: [sleep, "9"], stop_signal: SIGKILL}}\n' >"$WORK/blog.yaml"
  on h1 -f blog.yaml -p blog up
  on h1 -p blog down
  operator context add lab "$(on h1 operator create one)"
  operator context add other "$(on h1 operator create two --role viewer)"
  operator context rm other
  on h1 operator rm two
}

# The first release has none of the features from here on.
has_more() { [[ $RELEASE != 08e459d ]]; }

write_notes() {
  cat >"$WORK/notes.yaml" <<'YAML'
name: notes
services:
  web:
    image: busybox:1
    command: [httpd, -f, -p, "80", -h, /data]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    secrets: [password]
    configs: [motd]
    deploy: { placement: { constraints: [node.labels.notes == yes] } }
    x-ingress: [{ host: notes.example.org, port: 80 }, { host: own.example.org, port: 80 }]
secrets:
  password: { external: true }
configs:
  motd: { external: true }
volumes:
  data:
    x-standby: { every: 10s }
YAML
}

has_standby() { lab exec h1 grep -rqs "$1" /var/lib/docker/volumes/notes_data.standby/_data; }

# The volume is on h2 and its standby copy on h1. The backup has older data than the copy.
use_volumes() {
  write_notes
  on h1 secret create password key
  echo "a message" | on h1 configs create motd -
  on h1 node label h2 notes=yes
  on h1 -f notes.yaml up -d --wait
  on h1 node label h1 notes=yes
  on h1 -p notes exec -T web sh -c 'echo backup >/data/index.html'
  on h1 backup set "$NAS/backups" --password-file key --schedule '0 4 1 1 *' --timezone Europe/Berlin --keep-last 9
  on h1 backup run notes
  on h1 -p notes exec -T web sh -c 'echo standby >/data/index.html; chown 33 /data/index.html'
  await 120 has_standby standby
}

use_git() {
  git init -q -b main --template= "$WORK/docs"
  echo 'services: {post: {image: "busybox:1", command: [sleep, 1d], stop_signal: SIGKILL}}' >"$WORK/docs/compose.yaml"
  git -C "$WORK/docs" add compose.yaml
  git -C "$WORK/docs" -c user.name=muster -c user.email=muster@example.org commit -qm "Add a service"
  git clone -q --bare --template= "$WORK/docs" "$WORK/nas/docs.git"
  on h1 deploy git "$NAS/docs.git" --every 1h -e LEVEL=low --yes
}

link_code() { # NAME OPTION…
  on h1 dashboard link "$@" | sed 's/.*#code=//'
}

sign_in() { # CODE
  lab exec outside curl -fsS --cacert "$WORK/out/ca.pem" --json "{\"code\": \"$1\"}" \
    "https://$(lab addr h1):7443/v1/session" -o "$WORK/out/session.json"
}

use_people() {
  operator context add anna "$(on h1 operator create anna --role member)"
  on h1 project grant notes anna deployer
  on h1 project limit notes --replicas 5 --sites 3
  on h1 dashboard enable
  on h1 ingress ca >"$WORK/out/ca.pem"
  await 60 sign_in "$(link_code anna --session 90d)"
  link_code ben --role viewer --ttl 90d >"$WORK/out/link"
}

visit_site() {
  lab exec outside curl -fsS --cacert "$WORK/out/ca.pem" --resolve "notes.example.org:443:$(lab addr h1)" \
    https://notes.example.org/ && ask h1 /metrics | grep '^muster_ingress_requests_total{' >/dev/null
}

use_more() {
  mkdir -p "$WORK/nas/backups" "$WORK/out"
  for host in h1 h2; do
    lab exec "$host" mount --bind --mkdir "$WORK/nas" "$NAS"
    "$LAB_SCRIPTS/images.sh" load "$host" restic/restic:0.18.1
  done
  use_volumes
  use_git
  use_people
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -subj /CN=own.example.org \
    -addext subjectAltName=DNS:own.example.org -keyout "$WORK/own.key" -out "$WORK/own.pem"
  on h1 ingress certificate add --cert own.pem --key own.key
  on h1 notify add pager --command /usr/bin/true --after 5m
  on h1 log-sink add archive "file://$NAS/logs.jsonl" --app shop
  await 60 visit_site
  ROUTES+=("operators?all=true" stored stored/configs/motd projects git apps/docs/git apps/docs/revision
    apps/notes/revision apps/notes volumes/backups ingress ingress/ca dashboard alerts logs/sinks)
}

# What 3e3677f added to the state, except for its data features, which `data/record.sh` covers.
use_policies() {
  on h1 secret create --variable -p notes DB_PASSWORD key
  on h1 token create -p notes --ttl 90d >/dev/null
  on h1 image policy patch --after 3d
  on h1 network address add 10.77.32.100
  on h1 deploy webhook create "$NAS/docs.git"
  echo 'middlewares: { office: { allow: [192.0.2.0/24] } }' >"$WORK/middlewares.yaml"
  on h1 ingress middleware add middlewares.yaml
  COMMANDS+=("secret ls --variable" "token ls" "image policy" "deploy webhook ls" "ingress middleware ls")
}

# Saves the output of commands that the fake agent of the scenarios cannot answer.
save_output() {
  local command words output
  for command in "${COMMANDS[@]}"; do
    read -ra words <<<"$command --json"
    output=$(on h1 "${words[@]}" | tr -d '\n' | tr -s ' ')
    printf '%s\t%s\n' "${words[*]}" "$output"
  done >"$STATE/printed.tsv"
}

# Archives keep owners, times and empty folders, which Git does not.
save_more() {
  local volume=notes_data.standby
  lab exec h1 cp /etc/muster/state.key "$STATE/state.key"
  lab exec h1 tar -czC "/var/lib/docker/volumes/$volume" . >"$STATE/standby.tar.gz"
  # shellcheck disable=SC2016 # It is a Go template.
  lab exec h1 docker volume inspect "$volume" \
    --format '{{range $name, $value := .Labels}}{{$name}}={{$value}}{{"\n"}}{{end}}' | grep . >"$STATE/standby.labels"
  tar -czC "$WORK/nas" backups docs.git >"$STATE/nas.tar.gz"
  cp "$WORK"/out/* "$STATE"
}

# Prints name, type and labels of each metric.
names_of_metrics() {
  awk '/^# TYPE / { kind[$3] = $4; next }
    /^#/ || !NF { next }
    { name = $1; sub(/[{].*/, "", name); labels = ""
      if (match($0, /[{].*[}]/)) {
        labels = substr($0, RSTART + 1, RLENGTH - 2)
        gsub(/="[^"]*"/, "", labels)
      }
      family = name
      if (!(family in kind)) sub(/_(bucket|sum|count)$/, "", family)
      print name "\t" kind[family] "\t" labels }' | LC_ALL=C sort -u
}

# Metrics of connections exist only after the first one. The response does not matter.
visit() {
  local way='wget -q -T 2 -O /dev/null http://web/'
  lab exec outside curl -s -m 2 -o /dev/null "http://$(lab addr h1):8080/" || return 1
  on h1 exec idle sh -c "$way; true"
  lab exec h1 curl -fsS --unix-socket /run/muster.sock http://muster/metrics | grep -q '^muster_replica_connections_total{'
}

lab up 2
for host in h1 h2; do "$COMPAT/busybox.sh" "$host"; done
form_cluster 2 "$WORK" --label disk=ssd
use_all
if has_more; then use_more; fi
if has_more && [[ $RELEASE != 1daf47a ]]; then use_policies; fi
on h1 node provider set /usr/bin/true --min 1 --max 3 --pending 1h
on h1 node drain h2 --yes
await 60 visit || { echo "the app serves no page, or connections are not counted" >&2; exit 1; }
ask h1 /metrics >"$WORK/metrics"
ask h2 /metrics >>"$WORK/metrics"

rm -rf "$STATE"
mkdir -p "$STATE"
names_of_metrics <"$WORK/metrics" >"$STATE/../metrics.tsv"
on h1 token create --ttl "$CENTURY" --reusable 1000 >"$STATE/token"
operator context show lab --json >"$STATE/context.json"
if has_more; then
  on h1 cluster backup "$STATE/cluster.age" --passphrase-file key
  save_output
fi
for route in "${ROUTES[@]}"; do
  answer=$(ask h1 "/v1/$route")
  printf '/v1/%s\t%s\n' "$route" "$answer"
done >"$STATE/said.tsv"
lab stop h1 agent TERM
lab exec h1 cp -r /var/lib/muster "$STATE/h1"
rm -rf "$STATE/h1/restic-cache" "$STATE"/h1/*.sock
cp -r "$WORK/home/.config/muster/contexts" "$STATE/contexts"
if has_more; then save_more; fi
