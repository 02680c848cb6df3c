# The commands in MIGRATION.md build with all these options, and the token from .env is in no exported file.
services:
  app:
    build:
      context: .
      args: {REGISTRY_TOKEN: "${REGISTRY_TOKEN}"}
      additional_contexts: {shared: ./shared}
      secrets: [key]
      ssh: [default]
      network: host
      labels: {team: shop}
      tags: ["extra:1"]
  staged:
    build: {dockerfile: Dockerfile.stages, target: first, extra_hosts: ["mirror:192.0.2.7"], ulimits: {nofile: 777}}
  inline:
    build:
      dockerfile_inline: |
        FROM busybox:1
        CMD echo "inline $$HOME"; sleep 9999
secrets:
  key: {file: key.txt}
