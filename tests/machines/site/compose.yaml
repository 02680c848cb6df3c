x-busybox: &busybox
  image: busybox:1
  stop_signal: SIGKILL

services:
  # On one host, so that the others have to forward its ports.
  web:
    <<: *busybox
    command: [sh, -c, "echo page >/tmp/index.html && exec httpd -f -h /tmp"]
    ports: ["8080:80"]
    x-ingress: site.lan
  client:
    <<: *busybox
    command: [sh, -c, "echo client >/tmp/index.html && exec httpd -f -h /tmp"]
    ports: ["8081:80"]
    deploy: { mode: global }
  # Publishes port 53 like Pi-hole.
  dns:
    <<: *busybox
    command: [sh, -c, "echo dns >/tmp/index.html && exec httpd -f -p 53 -h /tmp"]
    ports: ["53:53/udp", "53:53/tcp"]
  db:
    <<: *busybox
    command: sleep 1d
    volumes: ["data:/data"]

volumes:
  data:
    x-standby: { every: 10s, failover: auto }
