name: ipvlan

x-page: &page
  image: busybox:1
  stop_signal: SIGKILL
  command: sh -c 'echo here >index.html; exec httpd -f -p 8123'

services:
  fixed:
    <<: *page
    networks: { default: {}, lan: { ipv4_address: 10.88.1.53 } }
    ports: ["8123:8123"]
    deploy: { placement: { constraints: [node.hostname == m2] } }
  web:
    <<: *page
    deploy: { placement: { constraints: [node.hostname == m1] } }

networks:
  lan:
    driver: ipvlan
    driver_opts: { parent: eth0 }
    ipam:
      config: [{ subnet: 10.88.1.0/24, gateway: 10.88.1.1 }]
