services:
  photos:
    build: .
    ports: ["127.0.0.1:3923:3923"]
    volumes: ["photos:/photos"]
    secrets: [photos-accounts]
    restart: unless-stopped
    mem_limit: 256M
    x-ingress: photos.${DOMAIN:-home.arpa}
    x-backup:
      exclude: /.hist # Thumbnails and the index, which copyparty can rebuild.

volumes:
  photos:
    x-standby: {every: "${COPY_EVERY:-5m}", failover: auto}

secrets:
  photos-accounts: {file: accounts.conf}
