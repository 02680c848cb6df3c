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
secrets:
  key: {file: key.txt}
