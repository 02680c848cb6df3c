# `app` starts when `files` is healthy, although its image has only BusyBox.
services:
  files:
    image: busybox:1
    command: httpd -f -p 8080 -h /etc
    healthcheck: {test: ["CMD-SHELL", "test -e /etc/passwd"], interval: 2s}
  app:
    image: busybox:1
    command: sh -c 'echo started; sleep 9999'
    depends_on:
      files: {condition: service_healthy}
