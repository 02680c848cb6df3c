# How fast the dashboard loads and what it costs an agent, for `bench.sh`. Sourced.
# shellcheck shell=bash

dashboard_value() { sed -n "s/^$1 //p" "$WORK/dashboard"; }

bench_dashboard() {
  with_muster || return 0
  lab up 2
  "$LAB_SCRIPTS/images.sh" load h1 "$IMAGE"
  form_cluster 2 "$WORK" || fail "no cluster: $(tail -n 3 "$WORK"/h*.log)"
  (cd "$REPOSITORY" && MUSTER=$MUSTER target/dashboard-tools/bin/python -B -m unittest tests.dashboard.load) \
    >"$WORK/dashboard" 2>"$WORK/dashboard.log" || fail "the browser failed: $(tail -n 20 "$WORK/dashboard.log")"
  figure "dashboard, first view with sign-in" "$(dashboard_value open_tab)" target 300 ms
  figure "the same while the window is starting" "$(dashboard_value new_window)" target 300 ms
  figure "dashboard, reload" "$(dashboard_value reload)" target 300 ms
  figure "agent with 10 open pages, of a core" "$(dashboard_value cpu_with_pages)" target 5 %
  figure "the same" "$(dashboard_value cpu_with_pages)" "without pages" "$(dashboard_value cpu_without_pages)" %
}
