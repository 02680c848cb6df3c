#!/bin/bash
# Writes the variables GITEA__section__KEY into app.ini at each start, as the official image does.
set -e
readonly INI=/etc/gitea/app.ini
mkdir -p "$HOME" "$GITEA_CUSTOM"
touch $INI
for variable in ${!GITEA__@}; do
  setting=${variable#GITEA__}
  section=${setting%%__*} key=${setting#*__}
  grep -qxF "[$section]" $INI || echo "[$section]" >>$INI
  sed -i -e "/^\[$section\]/,/^\[/{/^$key *=/d}" -e "/^\[$section\]/a $key = ${!variable}" $INI
done
exec "$@"
