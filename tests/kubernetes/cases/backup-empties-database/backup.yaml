services:
  backup:
    image: busybox:1
    command: sleep 9999
    volumes: ["data:/from:ro"]
    stop_grace_period: 1s
