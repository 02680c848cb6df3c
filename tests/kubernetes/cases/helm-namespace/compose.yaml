# The commands in MIGRATION.md install into the namespace of `--namespace`.
services:
  web:
    image: busybox:1
    command: sleep 9999
