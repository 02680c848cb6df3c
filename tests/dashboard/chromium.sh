#!/usr/bin/env bash
# Starts Chromium on the lab's `outside` machine, which reaches the lab's hosts and nothing else.
exec "$(dirname "$(realpath "${BASH_SOURCE[0]}")")/../lab/lab.sh" exec outside chromium "$@"
