services:
  node-red:
    image: ${REGISTRY}/nodered/node-red:4
    command: --title first
    ports: ["1880:1880"]
    volumes: [data:/data]
volumes:
  data:
