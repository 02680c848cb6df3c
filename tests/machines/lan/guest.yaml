# Shares both external networks with `home`, on a host where muster has created the LAN network.
name: guest

services:
  guest:
    image: busybox:1
    stop_signal: SIGKILL
    command: sh -c 'echo here >index.html; exec httpd -f -p 8123'
    networks: [lan, proxy]
    volumes: ["data:/data"]
    deploy: { placement: { constraints: [node.hostname == m3] } }

networks:
  lan: { external: true }
  proxy: { external: true }
volumes:
  data:
