# Hardened services run in a namespace that enforces the Pod Security level `restricted`. So do their init containers.
x-hardened: &hardened
  image: busybox:1
  user: "1000:1000"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
services:
  files:
    <<: *hardened
    command: httpd -f -p 80 -h /etc
    healthcheck: {test: ["CMD", "true"], interval: 2s}
  app:
    <<: *hardened
    command: sh -c 'touch /data/x && echo written && sleep 9999'
    volumes: ["data:/data"]
    depends_on: {files: {condition: service_healthy}}
volumes:
  data:
