#!/usr/bin/env bash
# Runs schemathesis against an agent on a lab host. Arguments go to __main__.py; see README.md.
set -euo pipefail

cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../.."
readonly TOOLS=$PWD/target/schemathesis-tools REQUIREMENTS=tests/schemathesis/requirements.txt

# Generated requests contain addresses and paths. The host has no route out, and its own /etc, /run and /var/lib. In
# a mount namespace of its own, this adds a private /tmp and makes the machine's other files read-only.
confine() {
  local target
  if [[ -n $(ip route get 192.0.2.1 2>/dev/null) ]]; then
    echo "schemathesis: refusing to run on a host with a route out" >&2
    exit 1
  fi
  findmnt --list --noheadings --output TARGET | sort -u | while read -r target; do
    [[ $target =~ ^/(proc|sys|dev|run|etc|var/lib)(/|$) ]] || mount -o remount,bind,ro "$target"
  done
  mkdir -p /run/private/{upper,work}
  mount -t overlay -o lowerdir=/tmp,upperdir=/run/private/upper,workdir=/run/private/work overlay /tmp
}

if ! cmp -s "$REQUIREMENTS" "$TOOLS/requirements.txt"; then
  python3 -m venv --clear "$TOOLS"
  "$TOOLS/bin/pip" install --quiet --disable-pip-version-check --requirement "$REQUIREMENTS"
  cp "$REQUIREMENTS" "$TOOLS/requirements.txt"
fi

export MUSTER_LAB_NAME=${MUSTER_LAB_NAME:-schemathesis}
tests/lab/lab.sh down
trap 'tests/lab/lab.sh down' EXIT
tests/lab/lab.sh up 1
# It leads to the lab's switch and no further, but nothing here needs it.
tests/lab/lab.sh exec h1 ip route delete default
tests/lab/images.sh load h1 busybox:1
tests/lab/lab.sh exec h1 env "MUSTER=${MUSTER:-$PWD/target/debug/muster}" \
  unshare --mount bash -euc "$(declare -f confine); confine; exec \"\$@\"" bash \
  "$TOOLS/bin/python" -B -m tests.schemathesis "$@"
