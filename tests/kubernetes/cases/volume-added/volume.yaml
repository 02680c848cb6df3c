services:
  web:
    volumes: ["data:/data"]
volumes:
  data:
