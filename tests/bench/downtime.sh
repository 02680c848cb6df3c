# How long a service with a volume is unreachable when its tag changes, beside Docker Compose on a host of the same
# lab. Sourced by bench.sh, after redeploy.sh.
# shellcheck shell=bash disable=SC2153,SC2154

readonly DOWNTIME_ROUNDS=${DOWNTIME_ROUNDS:-7}
# Ports on h1 with the bytes per second at which they serve the registry. Each tag has a layer of 1 MB.
declare -rA REGISTRY_RATES=([5601]=1000000000 [5602]=200000)

start_slow_registry() {
  local port
  printf '%s\n' 'version: 0.1' "storage: { filesystem: { rootdirectory: $WORK/registry } }" \
    "http: { addr: '127.0.0.1:5600' }" >"$WORK/registry.yml"
  lab spawn h1 registry "$WORK/registry.log" docker-registry serve "$WORK/registry.yml"
  for port in "${!REGISTRY_RATES[@]}"; do
    lab spawn h1 "proxy-$port" "$WORK/proxy.log" \
      python3 "$LAB_SCRIPTS/slow_proxy.py" "$port" 127.0.0.1:5600 "${REGISTRY_RATES[$port]}"
    await 30 lab exec h1 curl -fso /dev/null "http://127.0.0.1:$port/v2/" || fail "the registry does not answer"
  done
}

# Pushes an image whose page is its tag, and leaves no copy of it on the host.
push_tag() { # TAG
  local image=127.0.0.1:5600/page:$1
  printf 'FROM %s\nRUN echo %s >/tmp/index.html && head -c 1000000 /dev/urandom >/padding\n' "$IMAGE" "$1" |
    lab exec h1 docker build --quiet --tag "$image" - >/dev/null
  lab exec h1 docker push --quiet "$image" >/dev/null
  lab exec h1 docker rmi "$image" >/dev/null
}

serves_tag() { [[ $(lab exec outside curl -fs -m 1 "http://$(lab addr h1):$1/") == "$2" ]]; } # PORT TAG

deploy_tag() { # NAME PORT REGISTRY_PORT TAG CMD…
  mkdir -p "$WORK/$1"
  cat >"$WORK/$1/compose.yaml" <<YAML
services:
  web:
    image: 127.0.0.1:$3/page:$4
    command: httpd -f -p 80 -h /tmp
    stop_signal: SIGKILL
    ports: ['$2:80']
    volumes: [data:/data]
    deploy: { placement: { constraints: [node.hostname == h1] } }
volumes: { data: }
YAML
  time_up "$1" "${@:5}" >/dev/null
  await 60 serves_tag "$2" "$4" || fail "\`$1\` does not serve \`$4\`"
}

# Prints the seconds without an answer while a new tag is deployed.
downtime_of() { # NAME PORT REGISTRY_PORT TAG CMD…
  push_tag "$4"
  { deploy_tag "$@" && sleep 0.5; } | lab exec outside python3 "$LAB_SCRIPTS/outage.py" "$(lab addr h1)" "$2"
}

bench_downtime() {
  local compose port round ours peer
  with_muster || return 0
  compose=$("$LAB_SCRIPTS/peer.sh")
  [[ -n $compose ]] || fail "no docker-compose to compare with"
  form_hosts 3 "$IMAGE"
  start_slow_registry
  push_tag first
  deploy_tag ours 8097 5601 first "$MUSTER" up
  deploy_tag peer 8098 5601 first "$compose" up -d
  for port in 5601 5602; do
    ours='' peer=''
    for ((round = 1; round <= DOWNTIME_ROUNDS; round++)); do
      ours+=" $(downtime_of ours 8097 "$port" "ours-$port-$round" "$MUSTER" up)"
      peer+=" $(downtime_of peer 8098 "$port" "peer-$port-$round" "$compose" up -d)"
    done
    figure_of "downtime of a new tag, $((REGISTRY_RATES[$port] / 1000)) kB/s" "$ours" "docker compose up -d" "$peer" s
  done
}
