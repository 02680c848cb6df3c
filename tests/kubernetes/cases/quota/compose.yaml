# The pods fit a ResourceQuota on limits, because the file sets limits for all services.
x-limits: &limits {resources: {limits: {cpus: "0.1", memory: 64M}}}
services:
  cache:
    image: redis:7
    healthcheck: {test: ["CMD", "redis-cli", "ping"], interval: 2s}
    deploy: *limits
  app:
    image: busybox:1
    command: sleep 9999
    depends_on: {cache: {condition: service_healthy}}
    deploy: *limits
