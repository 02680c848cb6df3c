# Other services reach all ports, not only the declared ones.
services:
  server:
    image: busybox:1
    command: sh -c 'httpd -p 9000 -h /etc; httpd -f -p 8080 -h /etc'
    ports: ["8080"]
  client:
    image: python:3.11-slim
    environment: {SERVER_HOST: server, SERVER_PORT: "9000"}
    command: [bash, -c, 'while sleep 3; do timeout 2 bash -c "</dev/tcp/$$SERVER_HOST/$$SERVER_PORT" && echo reached || echo FAILED; done']
