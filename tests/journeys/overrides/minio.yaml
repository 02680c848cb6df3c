# The password is a secret that is stored in the cluster.
services:
  minio:
    environment:
      MINIO_ROOT_PASSWORD: !reset null
      MINIO_ROOT_PASSWORD_FILE: /run/secrets/minio_password
    secrets: [minio_password]
secrets:
  minio_password: { external: true }
