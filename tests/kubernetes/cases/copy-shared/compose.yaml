# The copy stops all users of a volume on both sides, and they continue with the same data.
services:
  web:
    image: busybox:1
    command: sleep 9999
    stop_grace_period: 1s
    volumes: ["files:/files"]
  worker:
    image: busybox:1
    command: sh -c 'while sleep 0.2; do echo $$HOSTNAME >> /files/log; done'
    stop_grace_period: 1s
    volumes: ["files:/files"]
volumes: {files: {}}
