#!/usr/bin/env bash
# Loads a root file system into Docker as an image for RISC-V. `docker import` of Docker 20 ignores the processor.
set -euo pipefail

readonly ROOT=${1:?usage: foreign.sh ARCHIVE IMAGE [ENTRYPOINT]} IMAGE=$2 ENTRYPOINT=${3:+\"$3\"}
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cp "$ROOT" "$work/layer.tar"
cat >"$work/config.json" <<JSON
{"architecture": "riscv64", "os": "linux", "config": {"Entrypoint": [$ENTRYPOINT]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <"$ROOT" | cut -d' ' -f1)"]}}
JSON
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$IMAGE\"], \"Layers\": [\"layer.tar\"]}]" >"$work/manifest.json"
tar -cC "$work" . | docker load --quiet
