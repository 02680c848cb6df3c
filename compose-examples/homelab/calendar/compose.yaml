services:
  calendar:
    build: .
    ports: ["127.0.0.1:5232:5232"]
    volumes: ["calendar:/calendar"]
    secrets: [calendar-users]
    restart: unless-stopped
    mem_limit: 128M
    x-ingress: calendar.${DOMAIN:-home.arpa}

volumes:
  calendar:

secrets:
  calendar-users: {file: users}
