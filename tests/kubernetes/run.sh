#!/usr/bin/env bash
# Exports the examples of the repository, and the Compose files of a corpus (a folder with files.tsv:
# repository, path), and has others judge the objects: check.py. The schemas, programs and the API server
# for that are fetched if they are missing: tools.sh.
set -eu

HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
REPOSITORY=$(realpath "$HERE/../..")
corpus=${1:-}
muster=${MUSTER:-$REPOSITORY/target/debug/muster}

files=("$REPOSITORY"/compose-examples/*/*.yaml "$HERE/jobs.yaml")
if [[ -n $corpus ]]; then
  while IFS=$'\t' read -r repository path _; do
    files+=("$corpus/${repository/\//+}/$path")
  done < <(tail -n +2 "$corpus/files.tsv")
fi
tools=$("$HERE/tools.sh")
python=$tools/venv/bin/python
[[ -n $tools && -x $python ]] || python=python3
if "$python" -c 'import yaml' 2>/dev/null; then
  "$python" -B "$HERE/texts.py" "$muster" "$tools" "$("$REPOSITORY/tests/lab/peer.sh")"
else
  echo 'export-check: NOT CHECKED: awkward texts (needs PyYAML)'
fi
exec "$python" -B "$HERE/check.py" "$muster" "$tools" "${files[@]}"
