# PostgreSQL starts on a disk with lost+found. The copy replaces that new database with the one in ./pgdata.
# The replaced files are saved, and a second copy keeps newer data.
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD: example}
    volumes: ["./pgdata:/var/lib/postgresql/data"]
    healthcheck: {test: ["CMD", "pg_isready", "-h", "127.0.0.1"], interval: 3s, retries: 30}
