# `subpath` shows a part of a volume, and external configs and secrets come from existing objects. A later mount on the
# node only shows with `rslave`. The node has its own /run.
services:
  app:
    image: busybox:1.37
    command: sleep 9999
    stop_grace_period: 1s
    deploy: {placement: {constraints: [node.hostname == h1]}}
    configs: [settings]
    secrets: [key]
    volumes:
      - data:/whole
      - {type: volume, source: data, target: /part, volume: {subpath: a/b}}
      - /run/${COMPOSE_PROJECT_NAME}:/slave:ro,rslave
      - /run/${COMPOSE_PROJECT_NAME}:/private:ro,rprivate
volumes:
  data: {labels: {kept: always}}
configs:
  settings: {external: true}
secrets:
  key: {external: true, name: shop-key}
