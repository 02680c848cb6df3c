# Nomad as a peer, with one server and three clients, for `start.sh`. Sourced.
# shellcheck shell=bash disable=SC2154

# All hosts share the machine's cgroups, which Nomad must not change. Docker creates those of the containers.
readonly WITHOUT_CGROUPS='umount -R /sys/fs/cgroup; mount -t tmpfs tmpfs /sys/fs/cgroup
mkdir /sys/fs/cgroup/cpuset; echo 0 >/sys/fs/cgroup/cpuset/cpuset.mems; exec "$@"'

# Sets NOMAD to the path of the program, or to nothing.
find_nomad() {
  local folder
  folder=$("$LAB_SCRIPTS/fetch.sh" nomad=1.11.3)
  NOMAD=${folder:+$folder/nomad}
  [[ -n $NOMAD ]] || say "no Nomad to compare with: it needs micromamba"
}

# Timeouts are the defaults. Nomad must not query cloud metadata, Consul or its update server. Its log collector is off,
# because the others leave logs to Docker too.
nomad_config() { # HOST
  cat <<HCL
data_dir = "$WORK/nomad/$1"
bind_addr = "$(lab addr "$1")"
addresses { http = "127.0.0.1" }
advertise { http = "127.0.0.1" }
disable_update_check = true
consul {
  auto_advertise = false
  client_auto_join = false
  server_auto_join = false
}
client {
  enabled = true
  servers = ["$(lab addr h1)"]
  network_interface = "eth0"
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    "driver.allowlist" = "docker"
  }
}
plugin "docker" {
  config {
    disable_log_collection = true
    gc { image = false }
  }
}
HCL
  [[ $1 != h1 ]] || printf 'server {\n  enabled = true\n  bootstrap_expect = 1\n}\n'
}

nomad_is_ready() {
  (($(lab exec h1 curl -fs http://127.0.0.1:4646/v1/nodes | grep -o '"Status":"ready"' | wc -l) == ${#HOSTS[@]}))
}

nomad_form() {
  local host
  mkdir "$WORK/nomad"
  for host in "${HOSTS[@]}"; do
    nomad_config "$host" >"$WORK/nomad/$host.hcl"
    lab spawn "$host" nomad "$WORK/nomad/$host.log" unshare --mount sh -ec "$WITHOUT_CGROUPS" sh \
      "$NOMAD" agent -config "$WORK/nomad/$host.hcl"
  done
  await 90 nomad_is_ready || fail "Nomad has no cluster: $(tail -n 5 "$WORK"/nomad/*.log)"
}

nomad_start() { # [NETWORK]
  lab exec h1 env NOMAD_CLI_SHOW_HINTS=0 "$NOMAD" job run -detach - >/dev/null <<HCL
job "bench" {
  group "small" {
    count = $REPLICAS
    spread { attribute = "\${node.unique.id}" }
    task "small" {
      driver = "docker"
      config {
        image = "$IMAGE"
        args = ["sleep", "3600"]
        network_mode = "${1:-bridge}"
      }
      logs { disabled = true }
      resources {
        cpu = 20
        memory = 32
      }
    }
  }
}
HCL
  await_running "$REPLICAS" "${HOSTS[@]}"
}

nomad_leave() {
  local host
  for host in "${HOSTS[@]}"; do lab stop "$host" nomad KILL; done
  clear_containers
  rm -rf "$WORK/nomad"
}
