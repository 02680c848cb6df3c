#!/bin/sh
# usage: nice.sh NICENESS COMMAND…
# Like `nice`, for the first process of a session. With autogroups, the scheduler divides CPU time between sessions
# first, so the niceness of a process alone has no effect on other sessions.
set -eu
if [ -w /proc/self/autogroup ]; then echo "$1" >/proc/self/autogroup; fi
exec nice -n "$@"
