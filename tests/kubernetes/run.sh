#!/usr/bin/env bash
# `make export-check`: runs the parts in README.md on one cluster. A part that fails does not stop the others.
# usage: [PART="texts files cases migrate"] run.sh [CORPUS]     (a folder with files.tsv: repository, path)
set -euo pipefail

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
REPOSITORY=$(realpath "$HERE/../..")
CORPUS=${1:+$(realpath "$1")}
MUSTER=$(realpath "${MUSTER:-$REPOSITORY/target/debug/muster}")
readonly HERE REPOSITORY CORPUS KUBERNETES=$REPOSITORY/tests/lab/kubernetes.sh
readonly SCHEMAS=1.37.0 PARTS=${PART:-texts files cases migrate}
readonly VENV=$REPOSITORY/.lab/cache/kubernetes-validate-$SCHEMAS
export MUSTER
cd "$REPOSITORY"

part_texts() { "$KUBERNETES" exec "$VENV/bin/python" -B "$HERE/texts.py" "$MUSTER"; }

part_files() {
  local files=("$REPOSITORY"/compose-examples/*/*.yaml "$HERE/jobs.yaml") repository path
  if [[ -n $CORPUS ]]; then
    [[ -f $CORPUS/files.tsv ]] || { echo "export-check: $CORPUS has no files.tsv" >&2 && return 1; }
    while IFS=$'\t' read -r repository path _; do
      files+=("$CORPUS/${repository/\//+}/$path")
    done < <(tail -n +2 "$CORPUS/files.tsv")
  fi
  "$KUBERNETES" exec "$VENV/bin/python" -B "$HERE/check.py" "$MUSTER" "${files[@]}"
}

part_cases() { python3 -B -m tests.kubernetes.live; }

part_migrate() { python3 -B "$HERE/migrate.py"; }

for part in $PARTS; do
  declare -F "part_$part" >/dev/null || { echo "export-check: unknown PART \`$part\`" >&2 && exit 2; }
done
if ! "$VENV/bin/python" -c 'import kubernetes_validate, yaml' 2>/dev/null; then
  python3 -m venv --clear "$VENV"
  "$VENV/bin/pip" install --quiet --disable-pip-version-check "kubernetes-validate==$SCHEMAS" pyyaml
fi
if [[ -z ${MUSTER_KUBERNETES:-} ]]; then
  export MUSTER_KUBERNETES=${MUSTER_LAB_NAME:-export-check}
  trap '"$KUBERNETES" down' EXIT
  "$KUBERNETES" down
  "$KUBERNETES" up 3
fi
failed=
for part in $PARTS; do
  echo "export-check: $part"
  "part_$part" || failed+=" $part"
done
[[ -z $failed ]] || { echo "export-check: FAILED:$failed" >&2 && exit 1; }
