# `seed` runs after `cache` has started, and succeeds.
services:
  db:
    image: redis:7
    healthcheck: {test: ["CMD", "redis-cli", "ping"], interval: 2s}
  cache:
    image: redis:7
    depends_on: {db: {condition: service_healthy}}
  seed:
    image: redis:7
    restart: "no"
    command: redis-cli -h cache set greeting hello
    depends_on: [cache]
