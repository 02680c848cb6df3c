# How long PostgreSQL and Gitea are unavailable during a backup, for `bench.sh`. Sourced after `moves.sh`.
# shellcheck shell=bash

readonly GITEA_VERSION=1.25.5

# The image of the journeys, on h1.
build_gitea() {
  local recipes=$REPOSITORY/tests/journeys/images
  command -v micromamba >/dev/null || fail "no micromamba to fetch Gitea with"
  if [[ ! -d $WORK/gitea ]]; then
    micromamba create --quiet --yes --prefix "$WORK/gitea" --relocate-prefix /opt/app --channel conda-forge \
      "gitea=$GITEA_VERSION" >&2
    install -m 755 "$recipes/gitea-entrypoint.sh" "$WORK/gitea"
    cp "$recipes/gitea.Dockerfile" "$WORK/gitea/Dockerfile"
  fi
  "$LAB_SCRIPTS/images.sh" load h1 debian:bookworm-slim
  tar -cC "$WORK/gitea" --exclude='*.a' --exclude=lib/perl5 Dockerfile gitea-entrypoint.sh bin lib libexec ssl \
    share/git-core | lab exec h1 docker build --quiet --tag "gitea:$GITEA_VERSION" - >/dev/null
}

start_gitea() { # DATABASE_HOST BACKUP_RULE
  mkdir -p "$WORK/shop"
  cat >"$WORK/shop/compose.yaml" <<YAML
services:
  gitea:
    image: gitea:$GITEA_VERSION
    environment:
      GITEA__database__DB_TYPE: postgres
      GITEA__database__HOST: db:5432
      GITEA__database__NAME: postgres
      GITEA__database__USER: postgres
      GITEA__security__INSTALL_LOCK: 'true'
    ports: ['3000:3000']
    volumes: ['files:/var/lib/gitea', 'config:/etc/gitea']
    depends_on: [db]
    deploy: { placement: { constraints: [node.hostname == h1] } }
    $2
  db:
    image: postgres:15
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    ports: ['5432:5432']
    volumes: ['data:/var/lib/postgresql/data']
    deploy: { placement: { constraints: [node.hostname == $1] } }
    $2
volumes: { files: {}, config: {}, data: {} }
YAML
  run_muster up
}

# A table of 100 MB, and a repository of 100 MB in 5000 loose objects. Sets GITEA_TOKEN.
fill_gitea() {
  local api
  api=http://$(lab addr h1):3000/api/v1
  await 120 lab exec outside curl -fso /dev/null "$api/version" || fail "Gitea does not answer"
  run_muster exec -T db psql -qU postgres -c "CREATE TABLE log AS
    SELECT n, repeat('x', 1000) AS text FROM generate_series(1, 87000) n" -c CHECKPOINT
  run_muster exec -T gitea gitea -c /etc/gitea/app.ini admin user create --username owner --password long-password \
    --email owner@example.org --must-change-password=false --access-token
  GITEA_TOKEN=$(grep -oE '\b[0-9a-f]{40}\b' "$WORK/muster.log")
  lab exec outside curl -fsSo /dev/null -H "Authorization: token $GITEA_TOKEN" \
    --json '{"name": "code", "auto_init": true}' "$api/user/repos"
  run_muster exec -T gitea sh -ec 'cd "$(find /var/lib/gitea -name code.git)"; mkdir /tmp/blobs
    head -c 100MB /dev/urandom | split -a 3 -b 20000 - /tmp/blobs/
    find /tmp/blobs -type f | git hash-object -w --stdin-paths >/dev/null; rm -r /tmp/blobs'
  sync
}

# Runs a command while clients write. Prints what `writers.py` has measured.
while_writing() { # CMD…
  : >"$WORK/writers"
  # shellcheck disable=SC2094 # The left side waits for the first line of the right side.
  { await 130 grep -q started "$WORK/writers" && "$@"; } |
    lab exec outside python3 "$HERE/writers.py" "$(lab addr h1)" "$GITEA_TOKEN" >>"$WORK/writers" ||
    fail "no measurement of \`$*\`"
  tail -n 1 "$WORK/writers"
}

measure_backups() { # DATABASE_HOST DESCRIPTION
  local round way began result
  local -A postgres=() gitea=() failed=()
  form_hosts "${1#h}" restic/restic:0.18.1
  "$LAB_SCRIPTS/images.sh" load "$1" postgres:15
  build_gitea
  start_gitea "$1" ''
  fill_gitea
  echo only-for-tests >"$WORK/password"
  mkdir "$WORK/backups-$1"
  run_muster backup set "$WORK/backups-$1" --password-file "$WORK/password" --no-schedule
  for ((round = 0; round < ROUNDS; round++)); do
    for way in default floor stop; do
      if [[ $way == floor ]]; then
        # For as long as the backup before it took.
        result=$(while_writing sleep "$((SECONDS - began))")
      else
        start_gitea "$1" "$([[ $way == default ]] || echo 'x-backup: { stop: true }')"
        began=$SECONDS
        result=$(while_writing run_muster backup run)
      fi
      postgres[$way]+=" $(cut -d' ' -f1 <<<"$result")"
      gitea[$way]+=" $(cut -d' ' -f3 <<<"$result")"
      failed[$way]+=" $(awk '{ print $2 + $4 }' <<<"$result")"
    done
  done
  for way in default stop floor; do
    say "$2, $way: PostgreSQL${postgres[$way]} ms, Gitea${gitea[$way]} ms, failed writes${failed[$way]}"
  done
  report_backups "PostgreSQL in a backup, $2" "${postgres[default]}" "${postgres[stop]}" "${postgres[floor]}"
  report_backups "Gitea in a backup, $2" "${gitea[default]}" "${gitea[stop]}" "${gitea[floor]}"
}

report_backups() { # NAME DEFAULT STOPPED FLOOR
  figure_of "$1" "$2" "stop: true" "$3" ms
  figure_of "the same" "$2" "no backup" "$4" ms
  figure "the same, longest" "$(xargs -n 1 <<<"$2" | sort -n | tail -n 1)" target 1000 ms
}

bench_backups() {
  with_muster || return 0
  measure_backups h1 "one host"
  measure_backups h2 "two hosts"
}
