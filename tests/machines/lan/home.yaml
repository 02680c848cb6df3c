name: home

x-busybox: &busybox
  image: busybox:1
  stop_signal: SIGKILL
x-page: &page
  <<: *busybox
  command: sh -c 'echo here >index.html; exec httpd -f -p 8123'

services:
  fixed:
    <<: *page
    networks: { default: {}, lan: { ipv4_address: 10.88.1.53 } }
    deploy: { placement: { constraints: [node.hostname == m3] } }
  stick:
    <<: *page
    network_mode: host
    devices: [/dev/ttyUSB9]
  flows:
    <<: *page
    extra_hosts: ["host.docker.internal:host-gateway"]
  web:
    <<: *page
    networks: [default, proxy]
    ports: ["8080:8123"]
    x-ingress: { host: [a.example.org, b.example.org], port: 8123 }
    deploy: { replicas: 2 }
  echo:
    image: python:3.11-slim
    stop_signal: SIGKILL
    command:
      - python
      - -c
      - |
        import socket
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind(("", 60000))
        while True: server.sendto(*server.recvfrom(99))
    ports: ["5140:60000/udp"]

jobs:
  dump:
    <<: *busybox
    command: wget -qO /data/dump web:8123
    volumes: ["data:/data"]
    triggers: { manual: true }
  upload:
    <<: *busybox
    command: sh -c 'cat /data/dump && rm /data/dump'
    volumes: ["data:/data"]
    depends_on: [dump]
    triggers: { manual: true }

networks:
  lan: { external: true }
  proxy: { external: true }
volumes:
  data:
