# A running service can get its first volume, from volume.yaml.
services:
  web:
    image: busybox:1
    command: sleep 9999
    stop_grace_period: 1s
