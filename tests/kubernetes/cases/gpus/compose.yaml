# Pods wait until a node has enough GPUs for them. The lab has none, so only scheduling is checked.
x-idle: &idle
  image: busybox:1.37
  command: sleep 9999
  stop_grace_period: 1s
services:
  one:
    <<: *idle
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 1}]}}}
  two:
    <<: *idle
    gpus: [{driver: nvidia, count: 2}]
