services:
  prometheus:
    image: ${REGISTRY}/prom/prometheus:v2.34.0
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus --web.enable-remote-write-receiver
    restart: unless-stopped
    ports: ["9090:9090"]
    volumes: [./prometheus.yml:/etc/prometheus/prometheus.yml, data:/prometheus]
volumes:
  data:
