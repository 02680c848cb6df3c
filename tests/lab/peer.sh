#!/usr/bin/env bash
# Prints where the reference implementation is: Docker Compose of a pinned version. Prints nothing when it is out of
# reach.
set -u

folder=$("$(dirname "$(realpath "${BASH_SOURCE[0]}")")/fetch.sh" docker-compose=5.5.1)
[[ -z $folder ]] || echo "$folder/docker-compose"
