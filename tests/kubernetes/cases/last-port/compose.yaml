# A Service keeps its cluster address, which is immutable, when it loses its last known port.
services:
  web:
    image: busybox:1.37
    command: httpd -f -p 8080 -h /etc
    stop_grace_period: 1s
    deploy: {endpoint_mode: vip}
    expose: [8080]
