services:
  dnsmasq:
    image: dockurr/dnsmasq
    container_name: dnsmasq
    restart: unless-stopped
    entrypoint: [dnsmasq, --keep-in-foreground, --conf-file=/dev/null, --log-facility=-]
    command: ["--address=/home.arpa/${ADDRESS:-192.168.1.50}"]
    ports:
      - 53:53/udp
      - 53:53/tcp
