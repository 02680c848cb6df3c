# How fast images reach other hosts, for `bench.sh`: beside `docker save | docker load` over the same
# links, and beside a registry. Sourced.
# shellcheck shell=bash

# Sizes in MB: of the layer that all versions share, and of the one in which they differ.
readonly SHARED_MB=1000 CHANGED_MB=10 RECEIVERS=(h2 h3 h4) TRANSFER_PORT=9900

# Builds an image of random bytes on h1, which no compression makes smaller.
build_image() { # TAG FILE…
  local file
  mkdir -p "$WORK/image"
  {
    echo "FROM $IMAGE"
    for file in "${@:2}"; do echo "COPY $file /$file"; done
  } >"$WORK/image/Dockerfile"
  (cd "$WORK/image" && lab exec h1 docker build -q -t "$1" .) >/dev/null
}

# What a user without muster types: an archive through a connection, into another Docker.
copy_by_hand() { # IMAGE HOST
  local receive="import shutil, socket, sys
server = socket.create_server(('', $TRANSFER_PORT))
print('ready', file=sys.stderr, flush=True)
shutil.copyfileobj(server.accept()[0].makefile('rb'), sys.stdout.buffer)"
  : >"$WORK/receive.log"
  lab exec "$2" sh -c "python3 -c \"$receive\" | docker load" >"$WORK/load.log" 2>"$WORK/receive.log" &
  await 20 grep -q ready "$WORK/receive.log" || fail "no receiver on $2"
  lab exec h1 bash -c "docker save $1 >/dev/tcp/$(lab addr "$2")/$TRANSFER_PORT"
  wait "$!" || fail "docker load on $2: $(tail -n 3 "$WORK/receive.log")"
}

# Runs an image on all receivers. Sets TOOK to the seconds until the last one has started.
run_by_muster() { # APP IMAGE
  mkdir -p "$WORK/$1"
  cat >"$WORK/$1/compose.yaml" <<YAML
services:
  large:
    image: $2
    command: sleep 3600
    stop_signal: SIGKILL
    deploy: { mode: global, placement: { constraints: ["node.hostname!=h1"] } }
YAML
  start_clock
  (cd "$WORK/$1" && lab exec h1 "$MUSTER" up --wait) >"$WORK/up.log" 2>&1 || fail "\`muster up\` failed: $(tail -n 5 "$WORK/up.log")"
  take_time "${RECEIVERS[@]}"
}

# Pulls an image from the registry on all hosts at once, and runs it.
run_by_registry() { # IMAGE
  local host jobs=() address
  address=$(lab addr h1):5000
  lab exec h1 sh -c "docker tag $1 $address/$1 && docker push -q $address/$1" >/dev/null
  start_clock
  for host in "${RECEIVERS[@]}"; do
    lab exec "$host" docker run -d --stop-signal KILL "$address/$1" sleep 3600 >/dev/null 2>&1 &
    jobs+=($!)
  done
  for host in "${jobs[@]}"; do wait "$host" || fail "no pull from the registry"; done
  take_time "${RECEIVERS[@]}"
}

start_registry() {
  cat >"$WORK/registry.yml" <<YAML
version: 0.1
storage: { filesystem: { rootdirectory: $WORK/registry } }
http: { addr: '0.0.0.0:5000' }
YAML
  lab spawn h1 registry "$WORK/registry.log" docker-registry serve "$WORK/registry.yml"
  await 20 lab exec h1 curl -s -o /dev/null http://127.0.0.1:5000/v2/ || fail "no registry: $(tail -n 3 "$WORK/registry.log")"
}

# Forgets the images on the receivers, whoever put them there.
forget_images() {
  local host
  for host in "${RECEIVERS[@]}"; do
    lab exec "$host" sh -c 'docker ps -aq | xargs -r docker rm -f; docker images -q | sort -u | xargs -r docker rmi -f' >/dev/null 2>&1
  done
}

received_by() { lab exec "$1" cat /sys/class/net/eth0/statistics/rx_bytes; }

# The highest resident memory of the agents, in MB.
agents_peak() {
  local host
  for host in h1 "${RECEIVERS[@]}"; do
    awk '/^VmHWM/ { print $2 / 1024 }' "/proc/$(lab pid "$host" agent)/status"
  done | sort -n | tail -n 1
}

bench_images() {
  local host began before by_hand small registry_first registry_second first=- second=- moved=- peak=-
  # Docker trusts a registry without a certificate only if it is told to.
  lab up 4
  "$LAB_SCRIPTS/images.sh" load h1 "$IMAGE"
  mkdir -p "$WORK/image"
  head -c "${SHARED_MB}MB" /dev/urandom >"$WORK/image/shared"
  for host in one two; do head -c "${CHANGED_MB}MB" /dev/urandom >"$WORK/image/$host"; done
  build_image large:1 shared one
  build_image large:2 shared two
  build_image small:1 one

  began=$(now_ms)
  for host in "${RECEIVERS[@]}"; do copy_by_hand large:1 "$host"; done
  by_hand=$(($(now_ms) - began))
  forget_images
  began=$(now_ms)
  copy_by_hand small:1 h2
  lab exec h2 docker run -d --stop-signal KILL small:1 sleep 3600 >/dev/null
  small=$(($(now_ms) - began))
  forget_images

  if with_muster; then
    form_cluster 4 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
    run_by_muster first large:1
    first=$TOOK
    before=$(received_by h2)
    run_by_muster second large:2
    second=$TOOK
    moved=$(awk -v bytes=$(($(received_by h2) - before)) 'BEGIN { printf "%.1f", bytes / 1e6 }')
    peak=$(agents_peak)
    (cd "$WORK/first" && lab exec h1 "$MUSTER" down && cd "$WORK/second" && lab exec h1 "$MUSTER" down) >/dev/null 2>&1
    for host in h1 "${RECEIVERS[@]}"; do lab stop "$host" agent; done
    forget_images
  fi
  start_registry
  run_by_registry large:1
  registry_first=$TOOK
  run_by_registry large:2
  registry_second=$TOOK

  figure "a $SHARED_MB MB image runs on 3 more hosts" "$first" "docker save | load" "$(seconds_of "$by_hand")" s
  figure "the same" "$first" "registry, without push" "$registry_first" s
  figure "its next version, $CHANGED_MB MB of it new" "$second" "1.3 * save | load, run" "$(awk -v ms="$small" 'BEGIN { printf "%.2f", 1.3 * ms / 1000 }')" s
  figure "the same" "$second" "registry, without push" "$registry_second" s
  figure "received by each host for it" "$moved" "target" 15.0 MB
  figure "memory of an agent meanwhile, peak" "$(printf '%.1f' "$peak")" "target" 60.0 MB
}
