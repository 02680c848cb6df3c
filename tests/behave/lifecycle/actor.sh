#!/bin/sh
# A server with the habits that its environment gives it. `/cgi-bin/page?NOTE` stores a note, and prints all it knows.
set -eu

describe() { echo "version=$VERSION tag=$(cat /tag) message=$(cat /conf/message)"; }

case ${1:-serve} in
  describe) describe && exit ;;
  set-up) until timeout 2 wget -qO /dev/null http://db; do sleep 1; done && exit ;;
esac
if [ -n "${GATEWAY_INTERFACE:-}" ]; then
  if [ -n "$QUERY_STRING" ]; then echo "$QUERY_STRING" >>/data/notes; fi
  printf '\n%s notes=%s\n' "$(describe)" "$(tr '\n' , </data/notes)"
  exit
fi

trap 'sleep "$STOP_S"; exit' TERM
touch /data/notes
attempts=0
until timeout 2 wget -qO /dev/null "http://$DATABASE"; do
  attempts=$((attempts + 1))
  [ $attempts -lt 6 ] || exit 1
  sleep 1
done
sleep "$START_S"
if [ -n "$IS_DEAF" ]; then
  touch /tmp/deaf
  sleep 1d &
else
  httpd -f -p 8000 -h /www &
fi
wait
