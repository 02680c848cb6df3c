services:
  db:
    image: postgres:17
    volumes: ["data:/var/lib/postgresql/data", "dumps:/dumps"]
    x-backup: { before: pg_dumpall -f /dumps/all.sql, after: rm /dumps/all.sql }
volumes:
  data:
    x-backup: false
    x-standby: { every: 1m, failover: auto }
  dumps:
    x-standby: { every: 1m, failover: auto }
