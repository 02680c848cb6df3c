# nginx resolves `backend` only when it starts, and still reaches it after an update.
services:
  proxy:
    image: nginx:1
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [backend]
  backend:
    image: busybox:1
    command: sh -c 'echo version ${VERSION:-1} > /tmp/index.html; exec httpd -f -p 8080 -h /tmp'
    stop_grace_period: 1s
    expose: ["8080"]
