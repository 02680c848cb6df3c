#!/usr/bin/env bash
# Prints the folder with a program from conda-forge, such as `rclone=1.73.3`. Fetches it into the lab's cache when it is
# not there. Prints nothing when it is out of reach.
set -u

REPOSITORY=$(realpath "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../..")
readonly PROGRAM=${1:?usage: fetch.sh PROGRAM=VERSION}
# No `=` in the path, because `env` would treat it as an assignment.
readonly FOLDER=$REPOSITORY/.lab/cache/${PROGRAM/=/-}

# Tests that run side by side may want the same program.
mkdir -p "${FOLDER%/*}"
exec 9>"$FOLDER.lock"
flock 9
if [[ ! -x $FOLDER/bin/${PROGRAM%%=*} ]]; then
  command -v micromamba >/dev/null || exit 0
  echo "fetching $PROGRAM from conda-forge into $FOLDER" >&2
  micromamba create -q -y -p "$FOLDER" -c conda-forge "$PROGRAM" >&2 || exit 0
fi
echo "$FOLDER/bin"
