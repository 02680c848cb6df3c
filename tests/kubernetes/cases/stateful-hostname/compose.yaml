# A database keeps its `hostname`.
services:
  queue:
    image: redis:7
    hostname: queue
    command: sh -c 'hostname; exec redis-server >/dev/null'
    volumes: ["data:/data"]
volumes: {data: {}}
