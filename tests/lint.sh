#!/usr/bin/env bash
# Checks the repository's Python, JavaScript, shell and dependencies. A missing tool is reported, and is a failure in CI.
set -euo pipefail
cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.."

has() { # TOOL WHAT HOW
  if command -v "$1" >/dev/null; then return; fi
  echo "check: NOT CHECKED: $2 ($3)"
  [[ -z ${CI:-} ]] || exit 1
  return 1
}

# Its cache ignores new folders, although they can change the order of imports.
if has ruff "style of Python" "pipx install ruff"; then
  ruff check --no-cache --quiet
  ruff format --no-cache --check --quiet
fi
if has mypy "types of Python" "pipx install mypy"; then
  for tool in tests/behave tests/chaos tests/bench/{ingress_rate,burst,pauses,writers}.py tests/lab/{times,outage,slow_proxy}.py \
    tests/cluster/support/{restic_key,journal_app,commits}.py tests/kubernetes/migrate.py tests/compat/paths.py \
    tests/guides/receiver.py src/package/{sbom,hot_text}.py; do
    mypy --strict --no-error-summary "$tool"
  done
  mypy --strict --no-error-summary --package tests.examples --package tests.kubernetes.live
  mypy --strict --no-error-summary --module tests.journeys.__main__ --module tests.guides.__main__
  mypy --strict --no-error-summary --ignore-missing-imports --allow-subclassing-any tests/journeys/projects/notes
  mypy --strict --no-error-summary --ignore-missing-imports --allow-untyped-decorators --package tests.schemathesis
  # Playwright's types are only known after `make setup`.
  if [[ -x target/dashboard-tools/bin/python ]]; then
    libraries=(--python-executable target/dashboard-tools/bin/python)
  else
    libraries=(--ignore-missing-imports)
  fi
  mypy --strict --no-error-summary "${libraries[@]}" --package tests.dashboard --package tests.pictures
  mypy --strict --no-error-summary --ignore-missing-imports tests/site/hooks.py
  # The libraries of the examples are only installed in their images.
  for program in compose-examples/{burst,shop/app,shop/load,inference,training,pipeline/app}; do
    mypy --strict --no-error-summary --ignore-missing-imports "$program"
  done
fi
if has oxlint "JavaScript of the dashboard" "npm install --global oxlint"; then
  oxlint --config tests/dashboard/oxlint.json --deny-warnings src/dashboard/page/{main.js,forms,lib,parts,views}
fi
if has shellcheck "shell scripts" "apt-get install shellcheck"; then
  git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck --external-sources --source-path=SCRIPTDIR --severity=warning
fi
# bench.sh sources these into one shell, where a later function silently replaces an earlier one.
duplicates=$(grep -ohE '^\w+\(\)' --exclude=conform.sh tests/bench/*.sh tests/lab/lib.sh | sort | uniq -d)
if [[ -n $duplicates ]]; then
  echo "check: defined twice in tests/bench: $duplicates"
  exit 1
fi
if has actionlint "GitHub workflows" "micromamba install -c conda-forge actionlint"; then
  actionlint
fi
if has cargo-deny "licenses and banned crates" "tests/lab/cargo-tool.sh cargo-deny=0.19.0"; then
  cargo deny --log-level error check bans licenses sources
fi
