# shellcheck shell=bash
# The part `homelab` of run.sh: follows the README of compose-examples/homelab/traefik, then cuts the power of each
# machine. It needs ports 53 and 80, so it runs alone.

readonly FLOATING=$NET.50 PROJECTS=(proxy login dns apps)

import_image() { # PROGRAM IMAGE
  "$LAB_SCRIPTS/wrap.sh" "$1" | on 1 "docker import -c 'ENTRYPOINT [\"${1##*/}\"]' - $2"
}

start_with_compose() {
  import_image "$("$LAB_SCRIPTS/fetch.sh" traefik=3.7.1)/traefik" traefik:v3.7 &&
    import_image dnsmasq dockurr/dnsmasq &&
    "$LAB_SCRIPTS/images.sh" save nginx:1 | on 1 docker load &&
    on 1 'install -D /dev/stdin /usr/local/lib/docker/cli-plugins/docker-compose' <"$("$LAB_SCRIPTS/peer.sh")" &&
    tar -cC "$HERE/../../compose-examples/homelab/traefik" . | on 1 tar -xC /srv &&
    on 1 "set -e; cd /srv
      echo DNSStubListener=no >>/etc/systemd/resolved.conf; systemctl restart systemd-resolved
      echo ADDRESS=$FLOATING >dns/.env
      docker network create proxy
      for project in ${PROJECTS[*]}; do docker compose --project-directory \$project up -d; done
      docker exec apps-notes-1 sh -c 'echo milk >index.html'"
}

page_at() { get -m 0.5 -u family:change-me -H "Host: $2.home.arpa" "http://$1"; } # ADDRESS SITE

# Gets a page as a device that only knows the floating address.
browse() { # SITE
  local address
  address=$(laptop dig +short +time=1 +tries=1 "@$FLOATING" "$1.home.arpa") && page_at "$address" "$1"
}

# Several in a row, because each may reach other replicas.
is_home() {
  for _ in {1..6}; do prints 'Welcome home' browse start || return; done
}

is_spread() {
  local n service
  for service in traefik login dnsmasq; do
    for n in "${MACHINES[@]}"; do on "$n" docker ps -qf "label=muster.service=$service" | wc -l; done |
      sort | xargs | grep -x '0 1 1' || return
  done
}

# Prints how long both replicas of Traefik take to drop a container that has stopped. One is on another machine.
time_discovery() {
  on "$(machine_of start)" 'id=$(docker ps -qf label=muster.service=start)
    docker stop "$id" >/dev/null
    for _ in {1..500}; do
      codes=$(curl -sZ --parallel-immediate -o /dev/null -m 0.1 -w "%{http_code}" -H "Host: start.home.arpa" \
        "'"$FLOATING"'/[1-8]")
      [[ -z ${codes//404/} ]] && break
    done
    now=$(date +%s%3N)
    echo "$((now - $(date +%s%3N -d "$(docker inspect -f "{{.State.FinishedAt}}" "$id")"))) ms"
    docker start "$id" >/dev/null && [[ -z ${codes//404/} ]]'
}

try_homelab() {
  local n project began
  step "Docker Compose starts the homelab on m1" start_with_compose
  check "it serves the notes" prints milk page_at "$NET.11" notes
  step "host add" muster host add "${MACHINES[@]/#/root@$NET.1}"
  for project in "${PROJECTS[@]}"; do step "adopt $project" on 1 muster adopt -y "$project"; done
  step "network address add" on 1 muster network address add "$FLOATING"
  step "scale" on 1 'muster scale -p proxy traefik=2 && muster scale -p login login=2 && muster scale -p dns dnsmasq=2'
  step "Traefik notices a stopped container" time_discovery
  echo "    after $(<"$WORK/log")"
  for n in "${MACHINES[@]}"; do
    check "the replicas are on different machines" is_spread
    check "the notes are there" prints milk browse notes
    check "names and pages answer on the floating address" is_home
    step "the login is required" mentions 401 get -H 'Host: start.home.arpa' "http://$FLOATING"
    began=${EPOCHREALTIME/./}
    step "m$n loses its power" machines kill "$n"
    check "they answer again" is_home
    echo "    after $(((${EPOCHREALTIME/./} - began) / 1000)) ms"
    step "m$n boots" machines boot "$n"
  done
  check "the notes are still there" prints milk browse notes
}
