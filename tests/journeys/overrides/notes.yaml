# The rows and the files that they name are on different hosts.
services:
  web:
    volumes: [uploads:/uploads]
    deploy: { placement: { constraints: [node.hostname == m2] } }
  db:
    deploy: { placement: { constraints: [node.hostname == m3] } }
volumes:
  uploads:
