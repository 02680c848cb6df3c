# An empty volume gets the image's files with their owners and modes, except with `nocopy`. A volume with data is left
# alone.
services:
  app:
    build: .
    command: sleep 9999
    stop_grace_period: 1s
    environment: {VERSION: "${VERSION:-1}"}
    volumes:
      - site:/site
      - {type: volume, source: empty, target: /empty, volume: {nocopy: true}}
volumes:
  site:
  empty:
