# A health check can use the name of its own service.
services:
  cache:
    image: redis:7
    healthcheck: {test: ["CMD", "redis-cli", "-h", "cache", "ping"], interval: 2s, timeout: 2s}
