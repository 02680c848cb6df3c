# Labels select the pod, and annotations arrive. `privileged` gives the capabilities of root on the node, and `ipc`
# selects the namespace.
x-idle: &idle
  image: busybox:1.37
  command: sleep 9999
  stop_grace_period: 1s
services:
  plain:
    <<: *idle
    ipc: shareable
    labels: {example.org/team: shop, note: two words}
    annotations: {example.org/owner: Ada L.}
    deploy: {labels: {tier: front}}
  guest:
    <<: *idle
    ipc: service:plain
  admin:
    <<: *idle
    ipc: host
    privileged: true
