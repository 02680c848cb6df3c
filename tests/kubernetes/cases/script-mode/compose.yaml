# Mounted files keep their modes. The test sets 600 for key.pem, which Git cannot store.
services:
  app:
    image: busybox:1
    command: sh -c 'ls -lL /tools/ /hello /key.pem; /hello; sleep 9999'
    volumes: ["./tools:/tools:ro", "./hello:/hello:ro", "./key.pem:/key.pem:ro"]
