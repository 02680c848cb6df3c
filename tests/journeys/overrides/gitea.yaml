# The database's password is a variable that is stored in the cluster.
services:
  server:
    environment: { GITEA__database__PASSWD: "${DB_PASSWORD}" }
  db:
    environment: { POSTGRES_PASSWORD: "${DB_PASSWORD}" }
