x-app: &app
  build: { context: ., args: [REGISTRY] }
  restart: unless-stopped
  depends_on:
    db: { condition: service_healthy }
    redis: { condition: service_started }

services:
  web:
    <<: *app
    command: python -m gunicorn --preload --bind :8000 notes.wsgi
    ports: ["8000:8000"]
  worker:
    <<: *app
    command: python -m django shell --command 'from notes.tasks import work; work()'
  redis:
    image: ${REGISTRY}/redis:7
    restart: unless-stopped
  db:
    image: ${REGISTRY}/postgres:15
    restart: unless-stopped
    environment: { POSTGRES_PASSWORD: notes }
    healthcheck: { test: pg_isready --host 127.0.0.1 }
    volumes: [db:/var/lib/postgresql/data]

volumes:
  db:
