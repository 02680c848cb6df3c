#!/usr/bin/env bash
# Home routers and slow lines for a running lab. A router is a network namespace with nftables. Its outside is on the
# lab's switch, which plays the internet. Everything here runs in `outside` and ends with it.
set -euo pipefail

# shellcheck source=tests/lab/lib.sh
source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/lib.sh"

# All homes use the same private range, as real ones do.
readonly LAN=192.168.1

usage() {
  cat >&2 <<'USAGE'
usage: routers.sh COMMAND
  connect R TYPE       start router R (r1 to r9), or reconnect it with a new address and no mappings; prints the address
                       TYPE: full-cone, restricted, port-restricted, symmetric, or routed (no NAT)
  attach R H           move host H behind R; it gets the address 192.168.1.(10+N)
  offer R pcp|upnp     let R forward ports on request (pcp includes NAT-PMP)
  block A B            drop everything between two routers or hosts on the switch; `unblock` ends it
  exec R CMD…          run CMD in the network of R
  line H MS PERCENT    delay the packets of H in each direction, and lose some
  vlan H               give H a second cable to a private network, with the address 10.78.0.(10+N)
USAGE
  exit 2
}

outside() { lab exec outside "$@"; }

# The process that holds a router's namespace, by its id in `outside`.
holder() { awk '/^NSpid:/ { print $NF }' "/proc/$(lab pid outside "$1")/status"; }

inside() { outside nsenter -t "$(holder "$1")" -n "${@:2}"; } # ROUTER CMD…

has_namespace() { [[ $(inside "$1" readlink /proc/self/ns/net) != $(outside readlink /proc/self/ns/net) ]]; }

address_of() { inside "$1" ip -4 -br address show wan | awk '{ sub("/.*", "", $3); print $3 }'; }

start() { # ROUTER
  lab spawn outside "$1" /dev/null unshare --net sleep infinity
  await 10 has_namespace "$1"
  outside ip link add "$1" type veth peer name wan netns "$(holder "$1")"
  outside ip link set "$1" master lab0 up
  inside "$1" bash -euo pipefail -s "$LAN" <<'SCRIPT'
ip link add lan type bridge
ip address add "$1.1/24" dev lan
for device in lo lan wan; do ip link set "$device" up; done
set_to() { if [[ -e /proc/sys/net/$1 ]]; then echo "$2" >"/proc/sys/net/$1"; fi; }
set_to ipv4/ip_forward 1
set_to bridge/bridge-nf-call-iptables 0
# The shortest time for which common routers remember a mapping.
set_to netfilter/nf_conntrack_udp_timeout 30
set_to netfilter/nf_conntrack_udp_timeout_stream 30
SCRIPT
}

# The cone types let packets in to the first host that has sent from port 7400.
rules() { # TYPE
  local out='oifname "wan" masquerade' in=''
  case $1 in
    full-cone) in='iifname "wan" dnat ip to udp dport map @senders' ;;
    restricted) in='iifname "wan" ip saddr @contacted dnat ip to udp dport map @senders' ;;
    port-restricted) ;;
    symmetric) out+=' fully-random' ;;
    routed)
      echo "add table inet router; delete table inet router"
      return ;;
    *) usage ;;
  esac
  cat <<NFT
add table inet router
delete table inet router
table inet router {
  map senders { type inet_service : ipv4_addr; size 16; flags dynamic,timeout; timeout 30s; }
  set contacted { type ipv4_addr; flags dynamic,timeout; timeout 30s; }
  chain requested_forward {}
  chain requested_in {}
  chain requested_out {}
  # Drops packets for the router's previous address, which neighbours still have in their ARP caches.
  chain arriving {
    type filter hook prerouting priority -300
    iifname "wan" fib daddr type != local drop
  }
  chain nat_in {
    type nat hook prerouting priority -100
    jump requested_in
    $in
  }
  chain nat_out {
    type nat hook postrouting priority 100
    $out
  }
  chain to_router {
    type filter hook input priority 0
    iifname "wan" ct state new drop
  }
  chain through {
    type filter hook forward priority 0
    ct state established,related ct direction reply accept
    iifname "wan" oifname "wan" drop
    oifname "wan" udp sport 7400 update @senders { udp sport : ip saddr } update @contacted { ip daddr }
    iifname "wan" ct state new ct status & dnat == 0 drop
  }
}
NFT
}

cmd_connect() { # ROUTER TYPE
  [[ $# == 2 && $1 =~ ^r[1-9]$ ]] || usage
  local switch first last text
  switch=$(lab addr outside) text=$(rules "$2")
  # Each router cycles through ten addresses.
  first=$((100 + 10 * ${1#r})) last=$((first + 9))
  if lab pid outside "$1" >/dev/null 2>&1; then last=$(address_of "$1"); else start "$1"; fi
  local address=${switch%.*}.$((first + (${last##*.} + 1) % 10))
  inside "$1" ip -4 address flush dev wan
  inside "$1" nft -f - <<<"$text"
  inside "$1" ip address add "$address/24" dev wan
  inside "$1" ip route add default via "$switch"
  # Without NAT, the others need a route, and only one router can have the private range.
  if [[ $2 == routed ]]; then outside ip route replace "$LAN.0/24" via "$address"; fi
  echo "$address"
}

cmd_attach() { # ROUTER HOST
  (($# == 2)) || usage
  outside ip link set "$2" netns "$(holder "$1")"
  inside "$1" ip link set "$2" master lan up
  lab exec "$2" sh -ec "ip -4 address flush dev eth0
    ip address add $LAN.$((10 + ${2#h}))/24 dev eth0
    ip route replace default via $LAN.1"
}

cmd_offer() { # ROUTER pcp|upnp
  local pcp=no upnp=no settings
  case ${2:-} in
    pcp) pcp=yes ;;
    upnp) upnp=yes ;;
    *) usage ;;
  esac
  settings=$(mktemp)
  # miniupnpd refuses to work with a private or documentation address outside. `ext_ip` only appears in its responses;
  # muster takes the port from them, and never sends to that address.
  cat >"$settings" <<SETTINGS
ext_ifname=wan
ext_ip=1.0.0.0
listening_ip=lan
ipv6_disable=yes
enable_natpmp=$pcp
enable_upnp=$upnp
secure_mode=yes
uuid=00000000-0000-4000-8000-00000000000${1#r}
upnp_table_name=router
upnp_nat_table_name=router
upnp_forward_chain=requested_forward
upnp_nat_chain=requested_in
upnp_nat_postrouting_chain=requested_out
allow 1024-65535 $LAN.0/24 1024-65535
SETTINGS
  lab stop outside "$1-mapper" 2>/dev/null || true
  lab spawn outside "$1-mapper" "${MUSTER_ROUTER_LOG:-/dev/null}" nsenter -t "$(holder "$1")" -n \
    miniupnpd -d -f "$settings" -P "$settings.pid"
  await 10 inside "$1" sh -c 'ss -Hlun "( sport = :1900 or sport = :5351 )" | grep -q .' ||
    { echo "routers: miniupnpd did not start" >&2 && exit 1; }
  rm -f "$settings" "$settings.pid"
}

cmd_block() { # add|delete A B
  (($# == 3)) || usage
  outside nft "$1" element bridge lab blocked "{ \"$2\" . \"$3\", \"$3\" . \"$2\" }"
}

cmd_line() { # HOST MILLISECONDS PERCENT
  (($# == 3)) || usage
  outside sh -ec "ip link add $1-near type veth peer name $1-far
    ip link set $1-far master lab0 up
    ip link set $1-near up
    ip link set $1 nomaster"
  lab spawn outside "$1-line" /dev/null python3 "$LAB_SCRIPTS/line.py" "$1" "$1-near" "$2" "$3"
}

cmd_vlan() { # HOST
  (($# == 1)) || usage
  local switch host
  # Process ids on the machine: the cable's ends are in two namespaces that cannot see each other.
  lab pid outside vlan >/dev/null 2>&1 || {
    lab spawn outside vlan /dev/null sleep infinity
    outside sh -ec 'ip link add vlan0 type bridge; ip link set vlan0 up'
  }
  switch=$(lab pid outside vlan) host=$(lab pid "$1" dockerd)
  nsenter -t "$switch" -n ip link add "$1-vlan" up master vlan0 type veth peer name eth1 netns "$host"
  lab exec "$1" sh -ec "ip link set eth1 up; ip address add 10.78.0.$((10 + ${1#h}))/24 dev eth1"
}

case ${1:-} in
  connect | attach | offer | line | vlan) "cmd_$1" "${@:2}" ;;
  block) cmd_block add "${@:2}" ;;
  unblock) cmd_block delete "${@:2}" ;;
  exec) inside "${@:2}" ;;
  *) usage ;;
esac
