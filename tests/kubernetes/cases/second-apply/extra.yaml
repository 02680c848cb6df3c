services:
  extra:
    image: busybox:1
    command: sleep 9999
    stop_grace_period: 1s
    volumes: ["data:/data"]
volumes:
  data:
