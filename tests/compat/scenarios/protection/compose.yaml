services:
  db:
    image: postgres:17
    volumes:
      - data:/var/lib/postgresql/data
      - { type: bind, source: /srv/uploads, target: /uploads, x-standby: true }
      - { type: bind, source: /srv/cache, target: /cache, x-standby: false }
volumes:
  data:
    x-standby: { copies: 2, every: 30s, failover: manual }
    x-backup: { exclude: [/cache, "*.tmp"], stop: false }
