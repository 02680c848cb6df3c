#!/bin/sh
# A web app with rows in PostgreSQL and a file for each in /files. `GET /cgi-bin/add?N` confirms a row.
# MIGRATION is SQL to run first. With CRASH, it also deletes the files and exits.
set -eu
export PGHOST=db PGUSER=postgres PGPASSWORD=secret
psql -qc "CREATE TABLE IF NOT EXISTS log (n int); ${MIGRATION:-}"
if [ -n "${CRASH:-}" ]; then
  rm -f /files/*
  echo "the migration has failed"
  exit 1
fi
mkdir -p /www/cgi-bin
cat >/www/cgi-bin/add <<'SCRIPT'
#!/bin/sh
psql -qc "INSERT INTO log VALUES ($QUERY_STRING)" && touch "/files/$QUERY_STRING" && printf '\r\nok'
SCRIPT
chmod +x /www/cgi-bin/add
exec /busybox httpd -f -p 8000 -h /www
