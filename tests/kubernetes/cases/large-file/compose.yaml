# A file that fits a ConfigMap, but not an annotation, can be applied. The test writes seed.sql.
services:
  app:
    image: busybox:1
    command: sleep 9999
    volumes: ["./seed.sql:/seed.sql:ro"]
