# `flaky` stays healthy through three failures in a row. `slow` needs 20 checks, which would take ten minutes at its
# `interval`. `hung` becomes unhealthy through its timeout.
x-idle: &idle
  image: busybox:1.37
  command: sleep 9999
  stop_grace_period: 1s
services:
  flaky:
    <<: *idle
    healthcheck: {test: "echo >>/checks; test $$(($$(wc -l </checks) % 4)) = 1", interval: 2s, retries: 4}
  slow:
    <<: *idle
    healthcheck:
      test: echo >>/checks; test $$(wc -l </checks) -ge 20 && sleep 2
      interval: 30s
      start_period: 1h
      start_interval: 1s
  hung:
    <<: *idle
    healthcheck: {test: "test ! -e /hang || sleep 20", interval: 2s, timeout: 3s, retries: 1}
