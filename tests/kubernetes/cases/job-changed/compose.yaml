# A job runs again when it changes, and only then.
services:
  seed:
    image: busybox:1
    restart: "no"
    command: echo version ${VERSION:-1}
  web:
    image: busybox:1
    command: sleep 9999
    environment: {VERSION: "${VERSION:-1}"}
    stop_grace_period: 1s
