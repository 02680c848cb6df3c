# A user other than root can listen on port 80.
services:
  web:
    image: busybox:1
    user: "1000:1000"
    command: httpd -f -p 80 -h /etc
    expose: ["80"]
