# `db` is healthy on a port other than the default, and no probe restarts it.
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD: example, PGPORT: "5433"}
    healthcheck: {test: ["CMD-SHELL", "pg_isready -U postgres"], interval: 2s}
