#!/usr/bin/env bash
# Loads a `busybox:1` into a lab host that has the same id on every machine.
#
# Recorded revisions pin the id of their image, and that of the lab's own image depends on when it was built. So this
# loads an empty image, and copies the files of the lab's into its layer on the disk.
set -euo pipefail

source "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../lab/lib.sh"
readonly HOST=${1:?usage: busybox.sh HOST}
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT

layer_folder() { lab exec "$HOST" docker image inspect --format '{{.GraphDriver.Data.UpperDir}}' busybox:1; }

"$LAB_SCRIPTS/images.sh" load "$HOST" busybox:1
files=$(layer_folder)

cd "$WORK"
head -c 10240 /dev/zero >layer.tar
cat >config.json <<JSON
{"architecture":"$(dpkg --print-architecture)","os":"linux","created":"2024-01-01T00:00:00Z","config":{"Cmd":["sh"]},
"rootfs":{"type":"layers","diff_ids":["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]}}
JSON
echo '[{"Config":"config.json","RepoTags":["busybox:1"],"Layers":["layer.tar"]}]' >manifest.json
tar -c manifest.json config.json layer.tar | lab exec "$HOST" docker load --quiet
lab exec "$HOST" cp -a "$files/." "$(layer_folder)"
