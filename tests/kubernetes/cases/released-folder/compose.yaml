# A folder that a release exported, and whose objects run, can be exported and applied again with backup.yaml. All
# data stays, `backup` sees it, and each service has one pod.
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD: example}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: ["CMD", "pg_isready", "-h", "127.0.0.1"], interval: 3s, retries: 60}
  web:
    image: busybox:1.37
    command: httpd -f -p 8080 -h /files
    stop_grace_period: 1s
    ports: ["8080:8080"]
    environment: {DB_HOST: db}
    volumes: ["files:/files", "./uploads:/uploads"]
  seed:
    image: busybox:1
    restart: "no"
    command: "true"
volumes:
  data:
  files:
