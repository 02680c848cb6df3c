# `db` keeps its data when backup.yaml adds a second user of its volume, and `backup` sees the same files.
services:
  db:
    image: redis:7
    command: redis-server --appendonly yes
    volumes: ["data:/data"]
volumes:
  data:
