# How long `up` keeps a user waiting after a change to one service, and without a change, beside Docker Compose on a
# host of the same lab. Sourced by bench.sh, after overlay.sh.
# shellcheck shell=bash disable=SC2153,SC2154

readonly REDEPLOY_ROUNDS=${REDEPLOY_ROUNDS:-9}

# A web server whose page is its version, and a worker without a port.
write_redeployed() { # NAME PORT WEB_VERSION WORKER_VERSION
  mkdir -p "$WORK/$1"
  cat >"$WORK/$1/compose.yaml" <<YAML
services:
  web:
    image: $IMAGE
    command: sh -c 'echo $3 >/tmp/index.html; exec httpd -f -p 80 -h /tmp'
    stop_signal: SIGKILL
    ports: ['$2:80']
  worker:
    image: $IMAGE
    command: sleep 3600
    environment: { VERSION: "$4" }
    stop_signal: SIGKILL
YAML
}

# Prints the milliseconds that a command takes in a project on h1, without the time to get into the host.
time_up() { # NAME CMD…
  # shellcheck disable=SC2016 # The inner shell expands it.
  (cd "$WORK/$1" && lab exec h1 bash -c 'began=${EPOCHREALTIME/[.,]/}; "$@" >&2 &&
    echo $(((${EPOCHREALTIME/[.,]/} - began) / 1000))' up "${@:2}") 2>"$WORK/up.log" ||
    fail "\`${*:2}\` failed: $(tail -n 5 "$WORK/up.log")"
}

# Changes the web server, the worker, and nothing. Appends the times to NAME.web, NAME.worker and NAME.same.
redeploy_round() { # NAME PORT VERSION CMD…
  local name=$1 port=$2 version=$3 host page
  shift 3
  write_redeployed "$name" "$port" "$version" $((version - 1))
  time_up "$name" "$@" >>"$WORK/$name.web"
  if [[ $name == ours ]]; then
    for host in "${HOSTS[@]}"; do
      page=$(lab exec outside curl -fsS -m 5 "http://$(lab addr "$host"):$port/")
      [[ $page == "$version" ]] || fail "after \`up\` of version $version, $host answers with version $page"
    done
  fi
  await_redeployed "$name"
  write_redeployed "$name" "$port" "$version" "$version"
  time_up "$name" "$@" >>"$WORK/$name.worker"
  await_redeployed "$name"
  time_up "$name" "$@" >>"$WORK/$name.same"
}

# What the cluster does after `up` has returned must not run beside the next measurement.
await_redeployed() { # NAME
  [[ $1 != ours ]] || time_up ours "$MUSTER" up --wait >/dev/null
}

median_seconds() { # FILE
  local times
  [[ -s $1 ]] || { echo - && return; }
  mapfile -t times <"$1"
  say "${1##*/}, ms: ${times[*]}"
  awk -v ms="$(median "${times[@]}")" 'BEGIN { printf "%.3f", ms / 1000 }'
}

redeploy_figures() { # KIND TARGET TITLE
  local mine
  mine=$(median_seconds "$WORK/ours.$1")
  figure "$3" "$mine" "docker compose up -d" "$(median_seconds "$WORK/peer.$1")" s
  figure "$3" "$mine" target "$2" s
}

bench_redeploy() {
  local compose version
  with_muster || return 0
  compose=$("$LAB_SCRIPTS/peer.sh")
  [[ -n $compose ]] || say "no docker-compose to compare with"
  form_hosts 3 "$IMAGE"
  write_redeployed ours 8095 0 0
  write_redeployed peer 8096 0 0
  await_redeployed ours
  [[ -z $compose ]] || time_up peer "$compose" up -d >/dev/null
  for ((version = 1; version <= REDEPLOY_ROUNDS; version++)); do
    redeploy_round ours 8095 "$version" "$MUSTER" up --no-monitor # As in a terminal.
    [[ -z $compose ]] || redeploy_round peer 8096 "$version" "$compose" up -d
  done
  redeploy_figures web 1.5 "up of one changed service with a port"
  redeploy_figures worker 1.5 "up of one changed service without a port"
  redeploy_figures same 0.2 "up when nothing changed"
}
