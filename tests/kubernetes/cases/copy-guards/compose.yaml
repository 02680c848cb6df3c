# Nothing is copied while another container can write to any of the data. After the copy, the source has no restart
# policy. A second copy saves the read-only claim before it replaces its content.
services:
  app:
    image: busybox:1.37
    command: sleep 9999
    stop_grace_period: 1s
    restart: always
    volumes: ["data:/data", "./uploads:/uploads", "./photos:/photos:ro"]
volumes:
  data:
