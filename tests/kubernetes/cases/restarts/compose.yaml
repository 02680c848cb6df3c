# A service starts again after it exits. A job is only repeated after a failure, and only if its policy says so.
services:
  always:
    image: busybox:1.37
    command: "true"
    restart: always
  retried:
    image: busybox:1.37
    command: sh -c '! mkdir /data/tried'
    volumes: ["data:/data"]
    deploy: {mode: replicated-job, restart_policy: {condition: on-failure}}
  once:
    image: busybox:1.37
    command: "false"
    deploy: {mode: replicated-job, restart_policy: {condition: none}}
volumes:
  data:
