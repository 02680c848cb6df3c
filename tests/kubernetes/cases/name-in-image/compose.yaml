# `backend` has a name, although it declares no port and only the image of `front` mentions it.
services:
  backend:
    image: busybox:1
    command: httpd -f -p 8080 -h /etc
  front:
    build: .
