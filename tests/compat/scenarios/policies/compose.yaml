x-update: patch
services:
  web:
    image: nginx:1.27.1
    x-update: { level: minor, after: 3d, window: "Sat,Sun 02:00-05:00 Europe/Berlin" }
    x-autoscale: { min: 1, max: 4, concurrency: 20 }
    x-ingress:
      - { host: shop.example.org, port: 80, rate_limit: { rate: 100/m, burst: 20 }, middlewares: [login] }
      - { host: nas.example.org, server: "http://192.0.2.5:5000" }
  monitor:
    image: example/monitor
    x-update: false
    x-docker-api: read-only
    volumes: [/var/run/docker.sock:/var/run/docker.sock]
