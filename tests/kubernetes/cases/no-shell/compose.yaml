# An image without a shell can wait for a dependency, have a health check, and get the files of its volume.
services:
  first:
    image: busybox:1
    command: sleep 9999
    healthcheck: {test: ["CMD", "true"], interval: 2s}
  app:
    build: .
    volumes: ["site:/site"]
    depends_on: {first: {condition: service_healthy}}
    healthcheck: {test: ["CMD", "/cat", "/site/index.html"], interval: 2s}
volumes:
  site:
