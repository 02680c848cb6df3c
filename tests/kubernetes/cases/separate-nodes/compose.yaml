# The claims are bound to different nodes, so the service in backup.yaml cannot mount both. Its apply is refused, and
# changes nothing.
x-idle: &idle
  image: busybox:1.37
  command: sleep 9999
  stop_grace_period: 1s
services:
  left:
    <<: *idle
    volumes: ["photos:/data"]
    deploy: {placement: {constraints: [node.hostname == h1]}}
  right:
    <<: *idle
    volumes: ["letters:/data"]
    deploy: {placement: {constraints: ["node.hostname == ${RIGHT:-h2}"]}}
volumes:
  photos:
  letters:
