# After an update that keeps a database from starting, the next apply repairs it, with its data.
services:
  db:
    image: redis:7
    command: redis-server --appendonly ${APPEND:-yes}
    volumes: ["data:/data"]
    healthcheck: {test: ["CMD", "redis-cli", "ping"], interval: 2s}
volumes:
  data:
