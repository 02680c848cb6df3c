services:
  start:
    image: nginx:1
    ports: ["127.0.0.1:8088:80"]
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - ./index.html:/site/index.html:ro
    restart: unless-stopped
    mem_limit: 32M
    x-ingress: start.${DOMAIN:-home.arpa}
