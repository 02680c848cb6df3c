#!/usr/bin/env bash
# Prints the folder with the programs of packages from conda-forge, such as `rclone=1.73.3`. Fetches them into the lab's
# cache when they are not there. Prints nothing when they are out of reach.
set -u

REPOSITORY=$(realpath "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../..")
readonly FIRST=${1:?usage: fetch.sh PACKAGE=VERSION…}
# No `=` in the path, because `env` would treat it as an assignment.
readonly FOLDER=$REPOSITORY/.lab/cache/${FIRST/=/-}

are_installed() { # PACKAGE…
  local package
  for package in "$@"; do compgen -G "$FOLDER/conda-meta/${package/=/-}*.json" >/dev/null || return; done
}

# Tests that run side by side may want the same program.
mkdir -p "${FOLDER%/*}"
exec 9>"$FOLDER.lock"
flock 9
if ! are_installed "$@"; then
  command -v micromamba >/dev/null || exit 0
  echo "fetching $* from conda-forge into $FOLDER" >&2
  micromamba create -q -y -p "$FOLDER" -c conda-forge "$@" >&2 || exit 0
fi
echo "$FOLDER/bin"
