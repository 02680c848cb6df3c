# Where data lives, who shares it, and whether it survives a change.
services:
  db:
    image: postgres:15
    volumes:
      - rows:/var/lib/postgresql/data
      - seeded:/etc/skel
      - {type: volume, source: bare, target: /etc/apt, volume: {nocopy: true}}
      - existing:/existing
      - memory:/memory
      - ./uploads:/uploads:cached
  app:
    image: example/app
    volumes:
      - ./uploads:/uploads
      - ./files/settings:/etc/app:ro
      - ./files/start.sh:/start.sh:ro
    configs: [{source: home, target: /home.txt, mode: 0o440}]
  owner:
    image: example/owner
    user: "33"
    configs: [{source: home, target: /home.txt, uid: "33", gid: "33", mode: 0o400}]
    secrets: [{source: key, uid: "33", gid: "33", mode: 0o400}]
  # Only its secret changes.
  reader:
    image: example/reader
    secrets: [token]
  # The second version removes this service, and the database must keep its volume.
  snapshot:
    image: example/snapshot
    volumes: ["rows:/rows"]
volumes:
  rows: {name: shop-rows}
  seeded:
  bare:
  existing: {external: true}
  memory: {driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}}
configs:
  home: {environment: HOME}
secrets:
  key: {environment: HOME}
  token: {file: files/token.txt}
