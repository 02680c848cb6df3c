#!/usr/bin/env bash
# Builds images of real apps from conda-forge, npm and PyPI, with the users, volumes and checks of the official ones,
# and pushes them. Like those of the lab, they are only good enough for tests; never publish them.
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
readonly HERE WORK=${1:?usage: build.sh FOLDER REGISTRY DOCKER…} REGISTRY=$2 DOCKER=("${@:3}")

conda_environment() { # FOLDER PACKAGE
  micromamba create --quiet --yes --prefix "$WORK/$1" --relocate-prefix /opt/app --channel conda-forge "$2"
}

# The Dockerfile is named after the last part of the image's name.
publish() { # IMAGE FOLDER TAR-ARGUMENT…
  cp "$HERE/$(basename "${1%:*}").Dockerfile" "$WORK/$2/Dockerfile"
  tar -cC "$WORK/$2" Dockerfile "${@:3}" | "${DOCKER[@]}" build --quiet --tag "$REGISTRY/$1" -
  "${DOCKER[@]}" push --quiet "$REGISTRY/$1"
  rm -rf "${WORK:?}/$2"
}

"$HERE/../../lab/images.sh" save debian:bookworm-slim python:3.11-slim postgres:15 redis:7 | "${DOCKER[@]}" load
for image in postgres:15 redis:7; do
  "${DOCKER[@]}" tag "$image" "$REGISTRY/$image"
  "${DOCKER[@]}" push --quiet "$REGISTRY/$image"
done

for version in 1.25.4 1.25.5; do
  conda_environment gitea "gitea=$version"
  install -m 755 "$HERE/gitea-entrypoint.sh" "$WORK/gitea"
  publish "gitea/gitea:$version-rootless" gitea --exclude='*.a' --exclude=lib/perl5 \
    gitea-entrypoint.sh bin lib libexec ssl share/git-core
done

conda_environment minio minio-server=2025.01.20.14.49.07
publish minio/minio:2025.1.20 minio bin/minio

conda_environment prometheus prometheus=2.34.0
publish prom/prometheus:v2.34.0 prometheus bin/prometheus

npm install --prefix "$WORK/node-red" --omit=dev --no-audit --no-fund node-red@4
cp -L "$(command -v node)" "$WORK/node-red"
publish nodered/node-red:4 node-red node node_modules

# The lab's image has the distribution's Python, so the wheels must fit this one.
pip3 --python /usr/bin/python3 install --quiet --only-binary :all: --target "$WORK/django/packages" \
  'django==5.2.*' 'psycopg[binary]==3.*' 'rq==2.*' 'gunicorn==23.*'
publish django:5.2 django packages
