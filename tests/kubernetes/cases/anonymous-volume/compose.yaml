# The data of a volume without a name is copied from Docker, and survives the next apply.
services:
  app:
    image: busybox:1.37
    command: sleep 9999
    stop_grace_period: 1s
    environment: {VERSION: "${VERSION:-1}"}
    volumes: [/data, /var/other]
