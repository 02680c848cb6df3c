#!/usr/bin/env bash
# Follows the guides from a laptop, on three fresh Debian machines with a firewall (`tests/lab/machines.sh`). Only
# `muster host add` sets them up, so the agent runs under its real unit. Tours that run at the same time need different
# values of MUSTER_MACHINES_NAME.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
source "$HERE/../lab/lib.sh"
readonly HERE FIREWALL=${1:?usage: run.sh ufw|firewalld PROGRAM [PART…]}
PROGRAM=$(realpath "${2:?usage: run.sh ufw|firewalld PROGRAM [PART…]}")
readonly PROGRAM NET=10.88.1 MACHINES=(1 2 3)
source "$HERE/files.sh"
source "$HERE/homelab.sh"
source "$HERE/lan.sh"
source "$HERE/pair.sh"
source "$HERE/readme.sh"
source "$HERE/traffic.sh"
source "$HERE/updates.sh"
WORK=$(mktemp -d)
export MUSTER_MACHINES_NAME=${MUSTER_MACHINES_NAME:-tour-$FIREWALL${MUSTER_MACHINES_VIRTUAL:+-virtual}}

machines() { "$LAB_SCRIPTS/machines.sh" "$@"; }
on() { machines ssh "$@"; }
laptop() { machines laptop "$@"; }
muster() { (cd "$HERE/site" && laptop "$WORK/muster" "$@"); }

clean_up() {
  if (($? != 0)); then
    tail -n 30 "$WORK/log" >&2 || true
    for n in "${MACHINES[@]}"; do on "$n" journalctl --no-pager -u muster -n 15 >&2 || true; done
  fi
  if [[ -e $WORK/pids ]]; then xargs kill <"$WORK/pids" || true; fi
  machines down
  rm -rf "$WORK"
}

fail() {
  echo "FAILED with $FIREWALL: $1" >&2
  exit 1
}

# Runs a command that must succeed.
step() { # WHAT COMMAND…
  "${@:2}" >"$WORK/log" 2>&1 || fail "$1"
  echo "ok: $1"
}

# Waits until a condition holds.
check() { step "$1" await 180 "${@:2}"; } # WHAT CONDITION…

prints() { # TEXT COMMAND…
  local output
  output=$("${@:2}") && diff <(echo "$1") <(echo "$output")
}

mentions() { # TEXT COMMAND…
  local output
  output=$("${@:2}" 2>&1) || true
  echo "$output"
  [[ $output == *"$1"* ]]
}

fails() { ! "$@"; }

get() { laptop curl -fsSk -m 5 "$@"; }

# --- the machines -------------------------------------------------------------------------------

# The user's own rule for port 443 must outlive muster.
enable_firewall() { # N
  case $FIREWALL in
    ufw) on "$1" 'ufw allow 22/tcp && ufw allow 443/tcp && ufw --force enable' ;;
    firewalld) on "$1" 'systemctl enable --now firewalld && firewall-cmd --permanent --add-service=https &&
      firewall-cmd --reload && systemctl restart docker' ;;
    *) fail "unknown firewall" ;;
  esac
}

close_port() { # N PORT
  case $FIREWALL in
    ufw) on "$1" ufw delete allow "$2" ;;
    firewalld) on "$1" "firewall-cmd --permanent --service=muster --remove-port=$2 && firewall-cmd --reload" ;;
  esac
}

reload_firewall() { # N
  case $FIREWALL in
    ufw) on "$1" ufw reload ;;
    firewalld) on "$1" systemctl restart firewalld ;;
  esac
}

prepare() { # N
  local images=(busybox:1)
  if [[ " ${parts[*]} " == *" data "* || " ${parts[*]} " == *" files "* ]]; then images+=(restic/restic:0.18.1); fi
  if [[ ${parts[*]} == traffic ]]; then images+=(python:3.11-slim); fi
  enable_firewall "$1" &&
    "$LAB_SCRIPTS/images.sh" save "${images[@]}" | on "$1" docker load &&
    on "$1" 'mkdir /tmp/shared && echo shared >/tmp/shared/file' &&
    on "$1" 'install /dev/stdin /usr/local/bin/notify' <"$HERE/notify"
}

move_docker_data() {
  on 2 'echo "{\"data-root\": \"/home/docker\"}" >/etc/docker/daemon.json && systemctl restart docker'
}

# Prints what muster could have changed on a machine.
footprint() { # N
  on "$1" 'ls /sys/class/net; ip route show table all | grep -v fe80; ip rule; ip -6 rule
    nft list tables | grep muster; iptables -S | grep -i "muster\|mst\|7400"
    ss -Hltunp | awk "!/containerd/ { print \$1, \$5 }" | sort
    ls -d /usr/local/bin/* /etc/sysctl.d/* /etc/muster /var/lib/muster /etc/systemd/system/muster* /run/muster* \
      /etc/firewalld/services/* 2>/dev/null
    ufw show added; firewall-cmd --list-all-zones 2>/dev/null | grep -E "^ *(ports|services|interfaces):"; true'
}

# --- checks -------------------------------------------------------------------------------------

# The client on each machine reaches a service by its name.
resolves_everywhere() {
  local n
  for n in "$@"; do
    prints page on "$n" 'docker exec "$(docker ps -qf label=muster.service=client)" timeout 5 wget -qO- web' || return
  done
}

is_served_everywhere() {
  local n
  for n in "$@"; do
    prints page get "http://$NET.1$n:8080" &&
      prints page get --resolve "site.lan:443:$NET.1$n" https://site.lan &&
      prints page get -L --resolve "site.lan:80:$NET.1$n" --resolve "site.lan:443:$NET.1$n" http://site.lan &&
      get -o /dev/null "https://$NET.1$n:7443" &&
      prints dns get "http://$NET.1$n:53" || return
  done
}

check_site() { # WHEN N…
  check "$1, containers resolve names" resolves_everywhere "${@:2}"
  check "$1, published ports, the ingress and the dashboard answer on every host" is_served_everywhere "${@:2}"
  check "$1, systemd-resolved answers beside the published port 53" on "$2" getent hosts stub.localhost
}

in_db() { muster exec -T db sh -c "$1"; }

# Prints what `doctor` finds wrong, except for what these machines really lack.
complaints() {
  { muster doctor --json || (($? == 1)); } | python3 -c '
import json, sys
lacking = ("cannot resolve names outside the cluster", "limit support", "if it fails:")
for finding in json.load(sys.stdin):
    if finding["verdict"] != "ok" and not any(text in finding["found"] for text in lacking):
        print(finding["found"])'
}

# One of the hosts sends alerts.
notifications() {
  local n
  for n in "${MACHINES[@]}"; do on "$n" cat /root/notified; done
}

has_data() { prints '2775 one' in_db 'echo $(stat -c %a /data/shared) $(cat /data/shared/log)'; }

has_copy_from() { mentions "standby copy from \`$1\`" muster volume ls --json; } # HOST

boot_ids() {
  local n
  for n in "${MACHINES[@]}"; do on "$n" cat /proc/sys/kernel/random/boot_id; done
}

# Prints the number of the machine that runs a service.
machine_of() { # SERVICE
  local n
  for n in "${MACHINES[@]}"; do
    if [[ -n $(on "$n" docker ps -qf "label=muster.service=$1") ]]; then echo "$n" && return; fi
  done
  return 1
}

# Runs a command while repeating a request, which must never fail.
holds_during() { # REQUEST COMMAND…
  local command code=0 requests=0 failed=0
  "${@:2}" &
  command=$!
  while kill -0 "$command" 2>/dev/null; do
    $1 >/dev/null || failed=$((failed + 1))
    requests=$((requests + 1))
    sleep 0.1
  done
  wait "$command" || code=$?
  echo "$failed of $requests requests failed"
  ((code == 0 && failed == 0 && requests > 0))
}

# Runs a command while sending requests through machine N, to a single replica and to a global service.
loses_no_request() { # N COMMAND…
  holds_during "get -m 2 --fail-early http://$NET.1$1:8080 http://$NET.1$1:8081" "${@:2}"
}

# Adds a drop rule and checks that `doctor` reports it.
finds_rule() { # N HOOK MATCH TEXT
  on "$1" "nft 'add table inet own; add chain inet own c { type filter hook $2 priority -200; $3 drop; }'" &&
    mentions "$4" complaints && on "$1" nft delete table inet own
}

has_no_dead_host() { # SINCE
  local events
  events=$(muster events --since "$1") && echo "$events" && [[ $events != *"considered dead"* ]]
}

# --- the tour -----------------------------------------------------------------------------------

set_up() {
  local n
  # A run that was killed leaves its machines.
  machines down
  trap clean_up EXIT
  step "the machines boot" machines up "${#MACHINES[@]}"
  step "Docker's data moves to /home on m2" move_docker_data
  for n in "${MACHINES[@]}"; do step "m$n has a firewall" prepare "$n"; done
  footprint 3 >"$WORK/before"
  # Symbols are half of the program.
  strip -o "$WORK/muster" "$PROGRAM"
}

deploy_site() {
  step "host add" muster host add "${MACHINES[@]/#/root@$NET.1}"
  step "dashboard enable" muster dashboard enable
  step "up" muster up
  check_site "after up" 1 2 3
  check "doctor finds no problem" muster doctor
}

# A host that is short of CPU time would get these warnings for a reason.
try_warnings() {
  step "no joining host was called dead" has_no_dead_host 1h
  check "doctor finds nothing" prints '' complaints
}

try_firewall() {
  step "m3 reloads its firewall" reload_firewall 3
  check_site "after a reload" 1 2 3
  step "m3 closes port 80" close_port 3 80/tcp
  step "m3 closes port 7400" close_port 3 7400/tcp
  step "doctor finds port 80" mentions 'does not allow 80/tcp' complaints
  step "doctor finds port 7400" mentions 'does not allow 7400/tcp' complaints
  step "doctor --fix opens them" mentions 'opened 7400/tcp, 80/tcp' muster doctor --fix
  check_site "after doctor --fix" 1 2 3
  step "another program listens on m1" on 1 systemd-run python3 -m http.server -d /srv 9000
  check "it answers locally" on 1 curl -fsS localhost:9000
  step "but not to the laptop" fails get "http://$NET.11:9000"
}

try_unit() {
  step "a program for alerts has a home folder, and sees /tmp" \
    on 1 muster alert add own --command /usr/local/bin/notify
  step "it has run" mentions shared notifications
  # ExecStartPre runs between the two agents, and fails the restart if the request does.
  step "names resolve while the agent restarts" on 1 'set -e
    client=$(docker ps -q --filter label=muster.service=client) folder=/run/systemd/system/muster.service.d
    mkdir -p "$folder"
    printf "[Service]\nExecStartPre=docker exec %s wget -qO- web\n" "$client" >"$folder/request.conf"
    systemctl daemon-reload
    systemctl restart muster
    rm "$folder/request.conf"
    systemctl daemon-reload'
  step "stopping it leaves no resolver" on 1 'systemctl stop muster && ! pgrep -x muster-resolver && systemctl start muster'
}

try_data() {
  step "a setgid folder is written" in_db 'mkdir -m 2775 /data/shared && echo one >/data/shared/log'
  echo secret >"$WORK/password"
  step "the volume moves to Docker's folder in /home" muster volume mv --replace site_data m2
  step "backup set" muster backup set /mnt/nas --password-file "$WORK/password" --no-schedule
  step "backup run" muster backup run
  step "the folder is deleted" in_db 'rm -r /data/shared'
  step "restore" muster restore -y site
  step "the folder is back" has_data
}

try_doctor() {
  step "doctor finds blocked DNS" finds_rule 2 input 'iifname "mst*" udp dport 53' 'cannot resolve names:'
  step "doctor finds blocked containers" finds_rule 2 forward 'iifname "muster1"' 'cannot reach replicas on `m2`'
  step "doctor finds a blocked published port" finds_rule 2 prerouting 'tcp dport 8080' 'port 8080 of `m2`'
  step "doctor finds a blocked ingress" finds_rule 2 input 'tcp dport 443' 'port 443 of `m2`'
  step "doctor finds that failover is blocked" finds_rule 2 input 'tcp dport 7400' 'does not answer on 7400/tcp'
  step "m2 restarts nftables" on 2 systemctl restart nftables
  step "doctor finds that Docker's chains are gone" mentions 'chains are gone' complaints
  # firewalld's table cannot be deleted by others.
  if [[ $FIREWALL == ufw ]]; then
    step "doctor finds that ufw is off" mentions 'its rules are gone' complaints
    step "m2 enables it again" on 2 ufw --force enable
  fi
  step "m2 restarts Docker" on 2 systemctl restart docker
  check "doctor finds nothing again" prints '' complaints
}

try_shutdown() {
  local n
  n=$(machine_of web)
  step "no request fails while m$n reboots" loses_no_request "$((n % 3 + 1))" machines reboot "$n"
  check_site "after that reboot" 1 2 3
}

try_reboot() {
  boot_ids >"$WORK/boots"
  step "an update on m2 needs a reboot" on 2 touch /run/reboot-required
  check "host ls shows it" mentions 'reboot required' muster host ls
  step "host reboot --all" muster host reboot --all --yes
  step "every machine has rebooted" prints 3 grep -cvFf "$WORK/boots" <(boot_ids)
  check_site "after rebooting all" 1 2 3
}

try_pressure() {
  local agent began=$SECONDS
  agent=$(on 2 systemctl show -P MainPID muster)
  step "containers keep the CPUs of m2 busy" on 2 'docker run --rm busybox:1 sh -c \
    "for n in \$(seq $((32 * $(nproc)))); do timeout 20 yes >/dev/null & done; wait"'
  step "m2 was not called dead" has_no_dead_host "$((SECONDS - began))s"
  step "the agent stalls for 15 s" on 2 "kill -STOP $agent; sleep 15; kill -CONT $agent"
  check_site "after the stall" 1 2 3
  step "the watchdog did not restart it" prints "$agent" on 2 systemctl show -P MainPID muster
}

# For a virtual m2, whose memory can be exhausted.
try_memory() {
  local began=$SECONDS
  step "m2 has its own kernel, with AppArmor" mentions name=apparmor on 2 docker info -f '{{.SecurityOptions}}'
  step "a container exhausts its memory" on 2 'docker run --rm busybox:1 sh -c \
    "dd if=/dev/zero bs=600M count=1 | dd bs=600M iflag=fullblock of=/dev/null"
    dmesg | grep "Out of memory"'
  step "m2 was not called dead" has_no_dead_host "$((SECONDS - began))s"
  check_site "after that" 1 2 3
}

try_failover() {
  step "the volume moves to m1" muster volume mv --replace site_data m1
  check "it has a standby copy" has_copy_from m1
  step "m1 loses its power" machines kill 1
  check "the standby copy takes over" has_data
  check_site "without m1" 2 3
  step "m1 boots" machines boot 1
  check_site "with m1 back" 1 2 3
}

try_removal() {
  step "the volume moves to m2" muster volume mv --replace site_data m2
  step "host rm" muster host rm "root@$NET.13"
  check "m3 is as it was" prints "$(<"$WORK/before")" footprint 3
  check_site "without m3" 1 2
}

# m3 joins again, now with other users of two ports.
try_guards() {
  step "another program listens on port 80 of m3" on 3 systemd-run python3 -m http.server -d /srv 80
  check "it answers locally" on 3 curl -fsS localhost
  if [[ $FIREWALL == ufw ]]; then
    step "the user limits port 7443" on 3 ufw allow proto tcp from 192.0.2.7 to any port 22,7443
  fi
  step "host add" muster host add "root@$NET.13"
  check "the ingress cannot have port 80" mentions 'does not serve all sites' complaints
  step "doctor --fix" mentions checks: muster doctor --fix
  step "the program stays unreachable" fails get "http://$NET.13"
  if [[ $FIREWALL == ufw ]]; then
    check "the dashboard answers locally" on 3 curl -fsSk -o /dev/null https://localhost:7443
    step "but not to the laptop" fails get "https://$NET.13:7443"
  fi
}

parts=("${@:3}")
((${#parts[@]} > 0)) || parts=(warnings firewall unit doctor data shutdown reboot pressure failover removal guards)
set_up
[[ ${parts[*]} =~ ^(homelab|lan|ipvlan|pair|readme|traffic|updates)$ ]] || deploy_site
for part in "${parts[@]}"; do "try_$part"; done
