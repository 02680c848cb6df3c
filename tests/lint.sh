#!/usr/bin/env bash
# Checks the repository's Python and shell. A tool that is not installed is said to be missing; that is no failure.
set -euo pipefail
cd "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/.."

has() { # TOOL WHAT HOW
  if command -v "$1" >/dev/null; then return; fi
  echo "check: NOT CHECKED: $2 ($3)"
  return 1
}

if has ruff "style of Python" "pipx install ruff"; then
  ruff check --quiet
  ruff format --check --quiet
fi
if has mypy "types of Python" "pipx install mypy"; then
  for tool in tests/behave tests/cluster/chaos; do mypy --strict --no-error-summary "$tool"; done
  mypy --strict --no-error-summary --package tests.examples
  # The libraries of the examples are only installed in their images.
  for program in compose-examples/{shop/app,shop/load,inference,training,pipeline/app}; do
    mypy --strict --no-error-summary --ignore-missing-imports "$program"
  done
fi
if has shellcheck "shell scripts" "apt-get install shellcheck"; then
  git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck --external-sources --source-path=SCRIPTDIR --severity=warning
fi
