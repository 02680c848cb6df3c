# Version 2 never becomes healthy, so its update stays at the first step: two new pods beside, or instead of, old ones.
# `delayed` pauses between its steps.
x-idle: &idle
  image: busybox:1.37
  command: sleep 9999
  stop_grace_period: 1s
  labels: {version: "${VERSION:-1}"}
  healthcheck: {test: "test ${VERSION:-1} = 1"}
services:
  start-first:
    <<: *idle
    deploy: {replicas: 3, update_config: {parallelism: 2, order: start-first}}
  stop-first:
    <<: *idle
    deploy: {replicas: 3, update_config: {parallelism: 2, order: stop-first}}
  delayed:
    <<: *idle
    healthcheck: {disable: true}
    deploy: {replicas: 2, update_config: {parallelism: 1, delay: 20s}}
