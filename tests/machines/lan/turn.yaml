name: turn

services:
  turn:
    extends: { file: home.yaml, service: echo }
    ports: !override ["49152-65535:49152-65535/udp"]
    environment: [VERSION]
