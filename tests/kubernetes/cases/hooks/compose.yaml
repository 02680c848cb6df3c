# Hooks run in order around the program, with its image, variables and volumes. The program has time to stop.
services:
  app:
    image: busybox:1.37
    command: sh -c 'trap "sleep 3; echo stop >>/data/log" TERM; echo start >>/data/log; sleep 9999 & wait'
    stop_grace_period: 2m
    environment: {VERSION: "${VERSION:-1}"}
    volumes: ["data:/data"]
    pre_start:
      - {command: "sh -c 'echo prepare-$$VERSION >>/data/log'", per_replica: true}
      - {command: "sh -c 'echo $$STEP >>log'", per_replica: true, working_dir: /data, environment: {STEP: check}}
    pre_stop:
      - command: sh -c 'echo drain-$$VERSION >>/data/log'
      - command: sh -c 'echo flush >>/data/log'
volumes:
  data:
