# `app` starts although its optional dependency is unhealthy.
services:
  optional:
    image: redis:7
    healthcheck: {test: ["CMD-SHELL", "false"], interval: 1s, retries: 2}
  app:
    image: busybox:1
    command: sh -c 'echo started; sleep 9999'
    depends_on: {optional: {condition: service_healthy, required: false}}
