# Pods only run on nodes that meet their constraints and have their platform. `single` has a replica too many.
x-idle: &idle
  image: busybox:1.37
  command: sleep 9999
  stop_grace_period: 1s
services:
  pinned:
    <<: *idle
    platform: linux/${ARCH}
    deploy: {replicas: 2, placement: {constraints: [node.hostname == h2, node.platform.os == linux]}}
  labelled:
    <<: *idle
    deploy: {placement: {constraints: ["node.labels.${COMPOSE_PROJECT_NAME} == ssd"]}}
  single:
    <<: *idle
    deploy: {replicas: "${N_NODES}", placement: {constraints: [node.hostname != h2], max_replicas_per_node: 1}}
  foreign:
    <<: *idle
    platform: linux/s390x
