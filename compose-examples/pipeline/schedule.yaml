# Runs release.sh every night. It is an app of its own, because release.sh changes the pipeline's app.
name: pipeline-schedule

jobs:
  release:
    image: debian:bookworm-slim
    command: ["sh", "/pipeline/release.sh"]
    volumes:
      - .:/pipeline:ro
      - ${MUSTER_PROGRAM:-/usr/local/bin/muster}:/usr/local/bin/muster:ro
      # With the agent's socket, this job can do anything in the cluster.
      - /run/muster.sock:/run/muster.sock
    triggers:
      schedule:
        - {cron: "${SCHEDULE:-0 3 * * *}", concurrency: forbid}
