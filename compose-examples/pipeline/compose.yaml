name: pipeline

# A step runs again when its container changes, so a new RUN starts all of them.
x-step: &step
  build: {context: app, target: steps}
  environment:
    RUN: ${RUN:-first}
    SAMPLES: ${SAMPLES:-100}
  volumes: ["runs:/runs"]
  deploy:
    mode: replicated-job
    restart_policy: {condition: on-failure, max_attempts: 1}

services:
  prepare:
    <<: *step
    command: ["python3", "prepare.py"]

  train:
    <<: *step
    command: ["python3", "train.py"]
    depends_on:
      prepare: {condition: service_completed_successfully}

  evaluate:
    <<: *step
    command: ["python3", "evaluate.py"]
    depends_on:
      train: {condition: service_completed_successfully}

  # Serves the files of the runs, so that `model` is not tied to the host of the volume.
  store:
    image: python:3.11-slim
    command: ["python3", "-m", "http.server", "8000", "-d", "/runs"]
    init: true
    expose: ["8000"]
    volumes: ["runs:/runs"]
    restart: unless-stopped

  model:
    build: {context: app, target: serve}
    init: true
    environment:
      MODEL_URL: http://store:8000/${MODEL:-live}/model.npz
    ports: ["8001:8000"]
    depends_on:
      evaluate: {condition: service_completed_successfully}
      store: {condition: service_started}
    restart: unless-stopped
    x-autoscale: {min: 3, max: 6, connections: 100}
    x-rollout: {canary: 1}

volumes:
  runs:
