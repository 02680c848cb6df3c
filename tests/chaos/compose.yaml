# What runs while parts of the cluster fail: pages that move, a database whose data does not, a service on every host.
name: chaos
services:
  web:
    image: python:3.11-slim
    command: python -m http.server 80
    stop_signal: SIGINT
    ports: ["8090:80"]
    healthcheck:
      test: ["CMD", "python3", "-c", "import socket; socket.create_connection(('127.0.0.1', 80), 1)"]
      interval: 2s
      timeout: 5s
      retries: 3
    deploy: { replicas: 4 }
  everywhere:
    image: busybox:1
    command: sleep 1000000
    stop_signal: SIGKILL
    deploy: { mode: global }
  db:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always --bind 0.0.0.0 --protected-mode no
    ports: ["6390:6379"]
    volumes: ["data:/data"]
volumes:
  data: {}
