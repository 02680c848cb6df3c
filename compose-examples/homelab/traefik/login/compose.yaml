# The smallest possible login server. Authelia and Authentik are wired up in the same way.
services:
  login:
    image: nginx:1
    container_name: login
    restart: unless-stopped
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - ./users:/etc/nginx/users:ro
    expose: [9091]
    networks: [proxy]
    labels:
      traefik.enable: true
      traefik.http.routers.login.rule: Host(`login.home.arpa`)
      traefik.http.services.login.loadbalancer.server.port: 9091
      traefik.http.middlewares.login.forwardauth.address: http://login:9091/

networks:
  proxy:
    external: true
