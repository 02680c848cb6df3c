services:
  minio:
    image: ${REGISTRY}/minio/minio:2025.1.20
    command: server /data
    restart: unless-stopped
    environment: { MINIO_ROOT_USER: admin, MINIO_ROOT_PASSWORD: first-password, MINIO_UPDATE: "off" }
    ports: ["9000:9000"]
    volumes: [data:/data]
volumes:
  data:
