# A file with a password becomes a Secret. A password in a health check is reported.
services:
  app:
    image: busybox:1.37
    command: sleep 9999
    stop_grace_period: 1s
    environment: {DB_PASSWORD: swordfish1}
    healthcheck: {test: "test $$DB_PASSWORD = swordfish1"}
    volumes: ["./app.ini:/etc/app.ini:ro"]
