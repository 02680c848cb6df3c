# shellcheck shell=bash
# The parts `lan` and `ipvlan` of run.sh: services that depend on the LAN and on their host's hardware. Each has its
# own apps, in the folder `lan`, and runs alone.

readonly UDP_TARGETS=("$NET".{11,12,13,50}:{5140,60000}) TSIG_SECRET=bXVzdGVyLXRlc3Qta2V5LW9mLTMyLWJ5dGVzLWxvbmc=
readonly LEGO_IMAGE=lego:test

app() { muster -f "$HERE/lan/$1.yaml" "${@:2}"; } # APP ARGUMENT…

reaches() { prints here app "$1" exec -T "$2" timeout 5 wget -qO- "$3:8123"; } # APP SERVICE NAME

# Runs a program on the laptop until `clean_up` stops it, or for an hour.
spawn() { # COMMAND…
  (cd "$WORK" && PATH=$PATH:/usr/sbin exec "$LAB_SCRIPTS/machines.sh" laptop \
    sh -c 'echo $$ >>pids; exec timeout 1h "$@"' sh "$@") >>"$WORK/servers.log" 2>&1 &
}

prepare_lan() {
  on 2 'echo "c /dev/ttyUSB9 0666 - - - 1:3" >/etc/tmpfiles.d/stick.conf && systemd-tmpfiles --create stick.conf' &&
    on 1 "docker network create proxy &&
      docker network create -d macvlan -o parent=eth0 --subnet $NET.0/24 --ip-range $NET.64/28 lan" &&
    "$LAB_SCRIPTS/images.sh" save python:3.11-slim | on 1 docker load &&
    "$LAB_SCRIPTS/wrap.sh" lego | on 1 "id=\$(docker create busybox:1 ln -s /usr/bin/lego /lego) &&
      docker cp - \$id:/ && docker start -a \$id && docker commit \$id $LEGO_IMAGE && docker rm \$id"
}

# Starts Knot DNS and the CA Pebble on the laptop.
start_acme() {
  local n
  cat >"$WORK/knot.conf" <<KNOT
server:
  listen: $NET.1@53
  rundir: $WORK
database:
  storage: $WORK
key:
  - id: update-key
    algorithm: hmac-sha256
    secret: $TSIG_SECRET
acl:
  - id: acme
    key: update-key
    action: update
zone:
  - domain: example.org
    file: $WORK/zone
    acl: acme
KNOT
  printf '%s\n' '$TTL 1' '@ SOA ns admin 1 60 60 60 1' '@ NS ns' "ns A $NET.1" >"$WORK/zone"
  printf 'RFC2136_%s\n' "NAMESERVER=$NET.1" TSIG_KEY=update-key "TSIG_SECRET=$TSIG_SECRET" \
    TSIG_ALGORITHM=hmac-sha256. POLLING_INTERVAL=1 >"$WORK/dns.env"
  echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000",
    "certificate": "cert.pem", "privateKey": "key.pem"}}' >"$WORK/pebble.json"
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext "subjectAltName=IP:$NET.1" \
    -addext basicConstraints=CA:FALSE -keyout "$WORK/key.pem" -out "$WORK/cert.pem" || return
  spawn knotd -c knot.conf
  spawn env PEBBLE_VA_NOSLEEP=1 pebble -config pebble.json -dnsserver "$NET.1:53"
  for n in "${MACHINES[@]}"; do on "$n" resolvectl dns eth0 "$NET.1" || return; done
  await 60 get -o "$WORK/ca.pem" "https://$NET.1:15000/roots/0"
}

trusted_page() { laptop curl -fsS -m 20 --cacert "$WORK/ca.pem" --connect-to "::$FLOATING" "$@"; }

answers_on_floating_address() {
  trusted_page -w '%{time_total}\n' --fail-early https://a.example.org "http://$FLOATING:8080" >>"$WORK/times"
}

print_requests() {
  echo "    $(tail -n 1 "$WORK/log"); the slowest took $(sort -n "$WORK/times" | tail -n 1) s"
  rm "$WORK/times"
}

has_udp_replies() { (cd "$WORK/udp" && ls "${UDP_TARGETS[@]}"); }

print_memory() {
  local n
  for n in "${MACHINES[@]}"; do on "$n" 'grep RssAnon "/proc/$(systemctl show -P MainPID muster)/status"'; done |
    awk '{ all = all sprintf(" %.1f", $2 / 1000) } END { print "    anonymous memory of the agents in MB:" all }'
}

check_lan() { # WHEN
  check "$1, the LAN reaches the macvlan address" prints here get "http://$NET.53:8123"
  check "$1, that container reaches a service on another host" reaches home fixed flows
  check "$1, the stick is in its container" app home exec -T stick test -c /dev/ttyUSB9
  check "$1, host.docker.internal answers" reaches home flows host.docker.internal
  step "$1, that port is closed to the laptop" fails get -m 1 "http://$NET.12:8123"
  rm -f "$WORK"/udp/*
  check "$1, a steady UDP client gets replies from a port and a range on all addresses" has_udp_replies
  check "$1, the floating address has the wildcard certificate" \
    mentions '*.example.org' trusted_page -v https://b.example.org
  step "$1, a job runs after its dependency" prints here app home job run upload --wait
}

guest_address() { app guest exec -T guest ip address | grep -om 1 "inet ${NET}[.0-9]*" | cut -d ' ' -f 2; }

start_guest() {
  step "another app joins both external networks" app guest up
  check "the LAN reaches it" prints here get "http://$(guest_address):8123"
  check "it reaches the first app" reaches guest guest web
}

try_lan() {
  step "m1 gets a macvlan network, and m2 a USB stick" prepare_lan
  step "the laptop runs a DNS server and a CA" start_acme
  mkdir "$WORK/udp"
  spawn python3 "$HERE/lan/steady.py" udp "${UDP_TARGETS[@]}"
  step "host add" muster host add "${MACHINES[@]/#/root@$NET.1}"
  step "network address add" muster network address add "$FLOATING"
  step "ingress set" muster ingress set --email a@example.org --wildcard example.org \
    --directory "https://$NET.1:14000/dir" --directory-ca "$WORK/cert.pem" \
    --dns-provider rfc2136 --dns-env-file "$WORK/dns.env" --dns-resolver "$NET.1" --dns-image "$LEGO_IMAGE"
  step "up" app home up
  step "as with Docker, ufw keeps containers from the host's ports" fails reaches home flows host.docker.internal
  step "the user adds the rule from the guide" on 2 ufw allow in on mst+ to any port 8123
  print_memory
  step "up of 16,384 ports" app turn up
  print_memory
  VERSION=2 step "an update of that app" app turn up
  check_lan "after up"
  print_memory
  step "the range takes no socket or rule per port" on 1 '(($({ ss -Hlnu; nft list ruleset; } | wc -l) < 2000))'
  check "doctor finds nothing" prints '' complaints

  start_guest
  step "no request fails during its down -v" holds_during answers_on_floating_address app guest down -v
  print_requests
  step "the user's networks remain" on 1 docker network inspect lan proxy
  check_lan "after down -v"

  # Another hash makes it a new version.
  echo | cat "$WORK/muster" - | install /dev/stdin "$WORK/newer"
  step "no request to the floating address fails during an upgrade" \
    holds_during answers_on_floating_address mentions '3 hosts changed' muster cluster upgrade --program "$WORK/newer"
  print_requests
  check_lan "after the upgrade"

  step "no request to it fails while all hosts reboot" \
    holds_during answers_on_floating_address muster host reboot --all --yes
  print_requests
  check_lan "after the reboots"
  start_guest
}

# For a virtual m2, because this machine's kernel may lack the driver.
try_ipvlan() {
  step "host add" muster host add "${MACHINES[@]/#/root@$NET.1}"
  step "up" app ipvlan up
  check "the LAN reaches the ipvlan address" prints here get "http://$NET.53:8123"
  check "that container reaches a service on another host" reaches ipvlan fixed web
  check "that service reaches it" reaches ipvlan web fixed
  check "its published port answers on another host" prints here get "http://$NET.11:8123"
  step "down" app ipvlan down
  check "the network is gone" prints '' on 2 docker network ls -qf driver=ipvlan
}
