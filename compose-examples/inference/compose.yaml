services:
  model:
    build:
      context: .
      args:
        MAGIKA: ${MAGIKA:-0.6.1}
    ports: ["8000:8000"]
    tmpfs: [/tmp]
    restart: unless-stopped
    x-ingress: {host: "model.${DOMAIN:-localhost}", tls: false}
    x-health:
      # The port is open while the model loads. Traffic waits until the model has answered once.
      ready: {http: {path: /ready, port: 8000}, interval: 2s, start_period: 60s}
      live: {tcp: {port: 8000}, start_period: 60s}
    x-autoscale:
      min: 2
      max: 6
      requests: ${REQUESTS_PER_REPLICA:-100}
      interval: 5s
    deploy:
      update_config: {order: start-first, failure_action: rollback}
      resources:
        limits: {memory: 512M}
