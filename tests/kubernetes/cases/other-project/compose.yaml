# Another project in the same namespace cannot take over the claim or the Secret.
services:
  first:
    image: busybox:1.37
    command: sleep 9999
    stop_grace_period: 1s
    volumes: ["data:/data"]
    secrets: [key]
volumes:
  data:
secrets:
  key: {environment: KEY}
