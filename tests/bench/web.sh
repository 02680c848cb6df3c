# Web addresses, for `bench.sh`: requests, an upload and idle WebSockets, beside nginx, HAProxy and Caddy on the same
# host with the same container. muster and nginx write an access log, as they do by default. Sourced.
# shellcheck shell=bash

# Seconds of each round, size of the upload in MB, and number of WebSockets.
readonly WEB_S=5 UPLOAD_MB=10000 SOCKETS=9000
readonly SITE=page.example SOCKET=socket.example

start_page() {
  mkdir -p "$WORK/web"
  cat >"$WORK/web/compose.yaml" <<YAML
services:
  page:
    image: nginx:1
    command: [nginx, -c, /page.conf]
    configs: [{ source: page, target: /page.conf }]
    x-ingress: [{ host: $SITE, port: 80 }, { host: '*', port: 80, tls: false }]
  socket:
    image: python:3.11-slim
    command: [python3, /sockets.py, serve, "80"]
    stop_signal: SIGKILL
    configs: [{ source: sockets, target: /sockets.py }]
    x-ingress: { host: $SOCKET, port: 80 }
  upload:
    image: python:3.11-slim
    command: [python3, /uploads.py]
    stop_signal: SIGKILL
    configs: [{ source: uploads, target: /uploads.py }]
    x-ingress: { host: $SITE, path: /upload, port: 80 }
configs:
  uploads: { file: $HERE/uploads.py }
  sockets: { file: $HERE/sockets.py }
  page:
    content: |
      daemon off;
      user root;
      worker_rlimit_nofile 65536;
      events { worker_connections 30000; }
      http {
        access_log off;
        keepalive_requests 1000000000;
        server { listen 80 backlog=4096; location / { return 200 "the page of a small service\n"; } }
      }
YAML
  (cd "$WORK/web" && lab exec h1 "$MUSTER" up --wait) >"$WORK/up.log" 2>&1 || fail "\`muster up\` failed: $(tail -n 5 "$WORK/up.log")"
}

address_of() { # SERVICE
  lab exec h1 docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' \
    "$(lab exec h1 docker ps -q --filter "label=muster.service=$1")"
}

# Each forwards requests to the page on its own ports.
start_peers() {
  local at="$WORK/web" page
  page=$(address_of page)
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$at/key.pem" -out "$at/cert.pem" \
    -days 2 -subj "/CN=$SITE" -addext "subjectAltName=DNS:$SITE" 2>/dev/null
  cat "$at/cert.pem" "$at/key.pem" >"$at/both.pem"
  cat >"$at/nginx.conf" <<CONF
daemon off;
pid $at/nginx.pid;
error_log /dev/null;
worker_processes auto;
worker_rlimit_nofile 65536;
events { worker_connections 30000; }
http {
  access_log $at/access.log;
  client_max_body_size 0;
  keepalive_requests 1000000000;
  upstream page { server $page:80; keepalive 256; keepalive_requests 1000000000; }
  server {
    listen 8080;
    listen 8443 ssl http2 backlog=4096;
    ssl_certificate $at/cert.pem;
    ssl_certificate_key $at/key.pem;
    location / {
      proxy_pass http://page;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
    }
    location /upload {
      proxy_pass http://$(address_of upload);
      proxy_http_version 1.1;
      proxy_request_buffering off;
    }
  }
}
CONF
  cat >"$at/haproxy.cfg" <<CONF
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
frontend web
  bind :8444 ssl crt $at/both.pem alpn h2,http/1.1
  default_backend page
backend page
  http-reuse always
  server page $page:80
CONF
  cat >"$at/Caddyfile" <<CONF
{
  admin off
  auto_https off
}
https://$SITE:8445 {
  tls $at/cert.pem $at/key.pem
  reverse_proxy $page:80
}
CONF
  lab spawn h1 nginx "$WORK/nginx.log" nginx -c "$at/nginx.conf"
  lab spawn h1 haproxy "$WORK/haproxy.log" haproxy -f "$at/haproxy.cfg"
  lab spawn h1 caddy "$WORK/caddy.log" env HOME="$at" caddy run --adapter caddyfile --config "$at/Caddyfile"
}

answers() { # PORT
  lab exec outside curl -skf -o /dev/null --connect-to "::$(lab addr h1):$1" "https://$SITE/"
}

# Prints requests per second, and the 99th percentile of their duration in ms.
load_page() { # PORT [OPTION…]
  local log=$WORK/web/requests.log rate
  rm -f "$log"
  rate=$(lab exec outside h2load -t 1 -D "$WEB_S" --warm-up-time 1 --log-file="$log" "${@:2}" \
    --connect-to="$(lab addr h1):$1" "https://$SITE/" | sed -n 's/^finished in .*, \([0-9.]*\) req.*/\1/p')
  printf '%.0f %s\n' "$rate" "$(cut -f 3 "$log" | sort -n | awk '{ t[NR] = $1 } END { printf "%.1f", t[int(NR * 0.99)] / 1000 }')"
}

# Prints MB per second. Fails unless the container has received everything.
upload() { # PORT
  local size=$((UPLOAD_MB * 1000000)) received speed
  read -r received speed <<<"$(lab exec outside sh -c "head -c $size /dev/zero |
    curl -skf --http1.1 -w ' %{speed_upload}' -T - -H 'Content-Length: $size' -H Transfer-Encoding: \
      --connect-to '::$(lab addr h1):$1' 'https://$SITE/upload'")"
  [[ $received == "$size" ]] || fail "through port $1, the container received \`$received\` of $size bytes"
  echo $((${speed%.*} / 1000000))
}

ingress_mb() {
  lab exec h1 sh -c 'cat /proc/$(pgrep -f "muster ingress-proxy" | head -n 1)/status' | awk '/^VmRSS/ { printf "%.1f", $2 / 1024 }'
}

# Prints the CPU time of a proxy with its workers.
proxy_cpu_us() { # NAME
  local main
  if [[ $1 == ours ]]; then main=$(pgrep --parent "$(lab pid h1 agent)" -f ingress-proxy); else main=$(lab pid h1 "${1,,}"); fi
  # shellcheck disable=SC2046
  totals_of "$main" $(pgrep --parent "$main") | cut -d ' ' -f 1
}

# Compares all proxies with the same options of `load_page`. They take turns, as the machine's speed varies.
bench_requests() { # NAME OPTION…
  local round proxy rate late before peers=(nginx:8443 HAProxy:8444 Caddy:8445)
  local -A rates=() lates=() yields=()
  for ((round = 1; round <= ROUNDS; round++)); do
    for proxy in ours:443 "${peers[@]}"; do
      before=$(proxy_cpu_us "${proxy%:*}")
      read -r rate late <<<"$(load_page "${proxy#*:}" "${@:2}")"
      rates[${proxy%:*}]+=" $rate" lates[${proxy%:*}]+=" $late"
      # The warm-up second uses CPU time too.
      yields[${proxy%:*}]+=" $((rate * (WEB_S + 1) * 1000000 / ($(proxy_cpu_us "${proxy%:*}") - before)))"
    done
  done
  for proxy in "${peers[@]%:*}"; do
    figure_of "HTTPS requests, $1" "${rates[ours]}" "$proxy" "${rates[$proxy]}" /s
    figure_of "HTTPS requests, $1, per CPU second" "${yields[ours]}" "$proxy" "${yields[$proxy]}" /s
    figure "HTTPS requests, $1, p99" "$(median_of "${lates[ours]}")" "$proxy" "$(median_of "${lates[$proxy]}")" ms
  done
}

bench_web() {
  local port uploads=() others=()
  local tool
  with_muster || return 0
  for tool in nginx haproxy caddy h2load; do
    command -v "$tool" >/dev/null || fail "no $tool: apt-get install nginx-light haproxy caddy nghttp2-client"
  done
  lab up 1
  "$LAB_SCRIPTS/images.sh" load h1 nginx:1 python:3.11-slim
  form_cluster 1 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h1.log)"
  start_page
  start_peers
  for port in 443 8443 8444 8445; do await 30 answers "$port" || fail "no answer on port $port"; done
  bench_requests "HTTP/1.1" --h1 -c 64
  bench_requests "HTTP/2" -c 16 -m 16
  # In turns, as their speed depends on what the machine does at the moment.
  for port in 1 2 3; do
    uploads+=("$(upload 443)")
    others+=("$(upload 8443)")
  done
  say "uploads: ${uploads[*]}, through nginx ${others[*]} MB/s"
  figure "upload of $UPLOAD_MB MB" "$(median "${uploads[@]}")" "nginx" "$(median "${others[@]}")" MB/s
  say "after the uploads, the ingress has $(ingress_mb) MB"
  lab spawn outside sockets "$WORK/sockets.log" python3 "$HERE/sockets.py" open "$SOCKETS" "$(lab addr h1)" "$SOCKET"
  await 200 grep -q open "$WORK/sockets.log" || fail "no WebSockets: $(tail -n 3 "$WORK/sockets.log")"
  figure "ingress with $SOCKETS idle WebSockets" "$(ingress_mb)" "target" 180 MB
  lab down
}
