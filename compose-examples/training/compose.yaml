services:
  train:
    build: .
    init: true # As process 1, Python would ignore SIGTERM.
    environment:
      RUN: ${RUN:-first}
      EPOCHS: ${EPOCHS:-50}
      OMP_NUM_THREADS: 1
    volumes:
      # With a shared mount, workers can run on any host. A local folder keeps them all on one.
      - ${CHECKPOINTS:-./checkpoints}:/checkpoints
    # Starts all workers or none, and sets RANK, WORLD_SIZE, MASTER_ADDR and MASTER_PORT.
    x-gang: {timeout: 10m}
    deploy:
      mode: replicated-job
      replicas: ${WORKERS:-1}
      restart_policy: {condition: on-failure, max_attempts: 3}
      resources:
        limits: {cpus: "${CPUS:-1}", memory: 512M}
