# How long a floating address does not answer after a power cut, beside keepalived, for `bench.sh`. Sourced.
# shellcheck shell=bash

# Prints the host that has an address.
holder_of() { # ADDRESS
  local host
  for host in "${HOSTS[@]}"; do
    if [[ -n $(lab exec "$host" ip address show to "$1") ]]; then
      echo "$host"
      return
    fi
  done
  return 1
}

# With VRRP's default of one advertisement per second.
start_keepalived() { # HOST ADDRESS
  cat >"$WORK/keepalived-$1.conf" <<CONF
vrrp_instance bench {
  state BACKUP
  nopreempt
  interface eth0
  virtual_router_id 51
  priority $((100 + ${1#h}))
  virtual_ipaddress {
    $2
  }
}
CONF
  lab spawn "$1" keepalived "$WORK/keepalived.log" keepalived --dont-fork --vrrp --log-console -f "$WORK/keepalived-$1.conf"
}

restart_agent() { start_agent "$1" "$WORK/$1.log" && await 30 hosts_alive "$1" 3; }

# Cuts the holder's power in each round, and prints the longest time between two replies to pings, in seconds.
worst_outage() { # ADDRESS START
  local round holder pinger
  for ((round = 0; round < ROUNDS; round++)); do
    holder=$(await 30 holder_of "$1") || fail "no host has $1"
    lab exec outside ping -D -i 0.02 -w 12 "$1" >"$WORK/pings" &
    pinger=$!
    sleep "3.$((RANDOM % 10))"
    lab kill "$holder" >&2
    wait "$pinger" || true
    lab exec outside ping -c 1 -W 1 "$1" >/dev/null || fail "$1 did not move"
    awk -F '[][]' '/bytes from/ { if (last && $2 - last > gap) gap = $2 - last; last = $2 }
      END { printf "%.2f\n", gap }' "$WORK/pings"
    lab boot "$holder" >&2
    "$2" "$holder" "$1" >&2
  done | sort -n | tail -n 1
}

bench_floating() {
  local subnet host ours=- theirs=-
  if ! command -v ping >/dev/null; then
    say "no ping, which measures the floating address"
    return 0
  fi
  lab up 3
  subnet=$(lab addr h1)
  subnet=${subnet%.*}
  if with_muster; then
    form_cluster 3 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
    lab exec h1 "$MUSTER" network address add "$subnet.50"
    ours=$(worst_outage "$subnet.50" restart_agent)
  fi
  if command -v keepalived >/dev/null; then
    for host in "${HOSTS[@]}"; do start_keepalived "$host" "$subnet.51"; done
    theirs=$(worst_outage "$subnet.51" start_keepalived)
  else
    say "no keepalived to compare with"
  fi
  figure "power cut, until the floating address answers" "$ours" keepalived "$theirs" s
}
