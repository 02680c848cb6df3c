x-app: &app
  image: busybox:1
  init: true
  restart: unless-stopped
  working_dir: /www
  expose: [80]
  networks: [proxy]

services:
  start:
    <<: *app
    command: sh -c "echo Welcome home >index.html && exec httpd -f"
    labels:
      traefik.enable: true
      traefik.http.routers.start.rule: Host(`start.home.arpa`)
      traefik.http.routers.start.middlewares: login@docker

  notes:
    <<: *app
    command: sh -c "touch index.html && exec httpd -f"
    volumes:
      - notes:/www
    labels:
      traefik.enable: true
      traefik.http.routers.notes.rule: Host(`notes.home.arpa`)
      traefik.http.routers.notes.middlewares: login@docker

volumes:
  notes:

networks:
  proxy:
    external: true
