x-app: &app
  build: app
  environment:
    DATABASE_URL: postgresql://shop:${DB_PASSWORD:-change-me}@db/shop
  depends_on:
    db: {condition: service_healthy}
    cache: {condition: service_started}
    queue: {condition: service_started}
  restart: unless-stopped

# Short times, so that you can watch it shrink. The default window is 5 minutes.
x-pace: &pace
  interval: 3s
  behavior:
    up: {steps: [2 per 6s]}
    down: {window: 30s}

services:
  web:
    <<: *app
    ports: ["8080:8080"]
    x-ingress: {host: "shop.${DOMAIN:-localhost}", tls: false}
    x-health:
      ready: {http: {path: /ready, port: 8080}, interval: 2s, start_period: 60s}
    x-autoscale:
      <<: *pace
      min: 1
      max: 12
      requests: ${REQUESTS_PER_REPLICA:-1000}
    deploy:
      # A replica can keep a core busy, so two fill a small host. The next one needs another host.
      placement: {max_replicas_per_node: 2}
      resources:
        limits: {memory: 256M}

  worker:
    <<: *app
    command: ["python3", "worker.py"]
    x-autoscale:
      <<: *pace
      min: 1
      max: 24
      metrics:
        - {exec: [redis-cli, xlen, orders], service: queue, per_replica: 20}
    deploy:
      resources:
        limits: {memory: 128M}

  cache:
    image: redis:7
    command: ["redis-server", "--save", "", "--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru"]
    expose: ["6379"]
    restart: unless-stopped

  queue:
    image: redis:7
    command: ["redis-server", "--appendonly", "yes"]
    expose: ["6379"]
    volumes: ["queue-data:/data"]
    restart: unless-stopped

  db:
    image: postgres:15
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${DB_PASSWORD:-change-me}
    expose: ["5432"]
    volumes:
      - db-data:/var/lib/postgresql/data
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
    healthcheck:
      # Over TCP, because the temporary server that runs schema.sql only listens on a socket.
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "shop"]
      interval: 3s
      retries: 30
    restart: unless-stopped

volumes:
  db-data:
  queue-data:
