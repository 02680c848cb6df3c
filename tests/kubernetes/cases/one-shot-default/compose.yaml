# `init-data` runs once, or the export reports that Kubernetes will repeat it.
services:
  cache:
    image: redis:7
    healthcheck: {test: ["CMD", "redis-cli", "ping"], interval: 2s}
  init-data:
    image: redis:7
    command: redis-cli -h cache incr runs
    depends_on: {cache: {condition: service_healthy}}
