# How long a project does not answer while muster takes it over from Docker Compose, for `bench.sh`. Sourced.
# shellcheck shell=bash

# Writes a project whose page is complete only if its cache and database answer, too.
write_shop() {
  mkdir -p "$WORK/shop/www/cgi-bin"
  cat >"$WORK/shop/compose.yaml" <<YAML
services:
  web:
    image: $IMAGE
    command: [httpd, -f, -p, '80', -h, /www]
    stop_signal: SIGKILL
    restart: always
    ports: ['8097:80']
    volumes: ['./www:/www:ro']
  cache:
    image: redis:7
    volumes: ['cache:/data']
  db:
    image: postgres:15
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
volumes: { cache: {} }
YAML
  # The database gets a request for encryption, to which it answers with one letter.
  cat >"$WORK/shop/www/cgi-bin/state" <<'SH'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
printf 'PING\r\n' | nc -w 1 cache 6379
printf '\000\000\000\010\004\322\026\057' | nc -w 1 db 5432
echo ' end'
SH
  chmod +x "$WORK/shop/www/cgi-bin/state"
}

# Prints the time of each complete page in milliseconds.
visit_shop() { # URL
  local seen
  while :; do
    seen=$(curl -s -m 2 "$1" | tr -d '\r\n')
    if [[ $seen =~ PONG[NS]' end' ]]; then now_ms; fi
  done
}

bench_adopt() {
  local compose visitor
  with_muster || return 0
  compose=$("$LAB_SCRIPTS/peer.sh")
  if [[ -z $compose ]]; then
    say "no docker-compose, whose projects could be taken over"
    return 0
  fi
  lab up 1
  "$LAB_SCRIPTS/images.sh" load h1 "$IMAGE" redis:7 postgres:15
  write_shop
  form_cluster 1 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
  (cd "$WORK/shop" && lab exec h1 "$compose" up -d) >"$WORK/up.log" 2>&1 || fail "docker compose: $(tail -n 3 "$WORK/up.log")"
  : >"$WORK/pages"
  export -f visit_shop now_ms
  lab exec outside bash -c "visit_shop http://$(lab addr h1):8097/cgi-bin/state" >"$WORK/pages" &
  visitor=$!
  await 60 test -s "$WORK/pages" || fail "the project does not answer"
  (cd "$WORK/shop" && lab exec h1 "$MUSTER" adopt -y) >"$WORK/adopt.log" 2>&1 || fail "\`muster adopt\` failed: $(tail -n 5 "$WORK/adopt.log")"
  sleep 2
  kill "$visitor"
  figure "3 services taken over, longest time without an answer" \
    "$(awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { printf "%.2f", gap / 1000 }' "$WORK/pages")" \
    target 5 s
}
