# A file that is too large for a ConfigMap arrives as a file. The test writes seed.sql.
services:
  app:
    image: busybox:1
    command: sleep 9999
    stop_grace_period: 1s
    volumes: ["./seed.sql:/seed.sql:ro"]
