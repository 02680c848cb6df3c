#!/usr/bin/env bash
# Connects two ports on the server's loopback to the gate. Ends when either program does, so that both are restarted.
set -eu

haproxy -db -f /gate.cfg &
ssh -N -i /run/secrets/tunnel_key -o UserKnownHostsFile=/run/secrets/tunnel_known_hosts -o BatchMode=yes \
  -o ConnectTimeout=10 -o ServerAliveInterval=5 -o ExitOnForwardFailure=yes \
  -R "127.0.0.1:808$SLOT:127.0.0.1:8080" -R "127.0.0.1:844$SLOT:127.0.0.1:8443" "tunnel@$SERVER" &
wait -n
