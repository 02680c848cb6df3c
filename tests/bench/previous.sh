# Compares connections between containers with those of an earlier version, which runs on a lab of its own.
# The two take turns. Sourced by bench.sh, after overlay.sh and services.sh.
# shellcheck shell=bash disable=SC2034,SC2154

readonly PREVIOUS_TURNS=${PREVIOUS_TURNS:-9}

# Directs the functions of the other files to the lab and the program of one version.
use_version() { # current|previous
  if [[ $1 == current ]]; then
    MUSTER_LAB_NAME=bench MUSTER_LAB_NET=0 MUSTER=$CURRENT
  else
    MUSTER_LAB_NAME=bench-previous MUSTER_LAB_NET=1 MUSTER=$MUSTER_PREVIOUS
  fi
  export MUSTER_LAB_NET
}

compare_versions() { # quic|direct
  local version turn
  local -A rates=() streams=()
  for version in previous current; do
    use_version "$version"
    form_pair "$1"
    serve_connections h2 "$(process_of h2 on-h2)"
  done
  for ((turn = 1; turn <= PREVIOUS_TURNS; turn++)); do
    for version in previous current; do
      use_version "$version"
      enter_pair
      ADDRESS=$(service_address pair on-h2)
      rates[$version]+=" $("${INSIDE_1[@]}" python3 "$HERE/connections.py" rate "$ADDRESS" "$PORT" 3)"
      streams[$version]+=" $(stream_inside)"
    done
  done
  for version in previous current; do
    say "$1, $version version: connections a second${rates[$version]}, Mb/s${streams[$version]}"
  done
  # shellcheck disable=SC2086
  {
    figure_of_versions "connections to a service, $1" "$(median ${rates[current]})" "$(median ${rates[previous]})" /s
    figure_of_versions "a TCP stream to a service, $1" "$(median ${streams[current]})" "$(median ${streams[previous]})" Mb/s
  }
}

figure_of_versions() { # NAME CURRENT PREVIOUS UNIT
  figure "$1" "$2" "previous version" "$3" "$4"
  figure "$1" "$2" "target (0.97 of that)" "$(part_of "$3" 0.97)" "$4"
}

bench_previous() {
  local CURRENT=$MUSTER overlay
  [[ -x ${MUSTER_PREVIOUS:-} ]] || fail "set MUSTER_PREVIOUS to the program of an earlier version"
  overlay_tools || return 0
  for overlay in quic direct; do compare_versions "$overlay"; done
  use_version previous
  lab down
  use_version current
}
