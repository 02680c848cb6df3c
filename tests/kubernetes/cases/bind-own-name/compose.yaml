# A server can listen on its own name, as brokers often do.
services:
  server:
    image: python:3.11-slim
    command: python3 -u -m http.server --bind server 8000
    expose: ["8000"]
