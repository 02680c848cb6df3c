services:
  train:
    build: .
    init: true # As process 1, Python would ignore SIGTERM.
    environment:
      RUN: ${RUN:-first}
      EPOCHS: ${EPOCHS:-50}
      OMP_NUM_THREADS: 1
    volumes:
      # On a file server that all hosts mount, workers can run on all of them. With a local folder, they share its host.
      - ${CHECKPOINTS:-./checkpoints}:/checkpoints
    # Starts all workers or none, and sets RANK, WORLD_SIZE, MASTER_ADDR and MASTER_PORT.
    x-gang: {timeout: 10m}
    deploy:
      mode: replicated-job
      replicas: ${WORKERS:-1}
      restart_policy: {condition: on-failure, max_attempts: 3}
      resources:
        limits: {cpus: "${CPUS:-1}", memory: 512M}
