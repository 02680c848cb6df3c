services:
  api:
    image: python:3.11-slim
    command: python3 /server.py
    configs: [{ source: server, target: /server.py }]
    stop_signal: SIGKILL # As process 1, Python would not notice SIGTERM.
    x-ingress: { host: burst.localhost, port: 8000, tls: false }
    x-autoscale:
      min: 1
      max: 6
      concurrency: 50 # A replica has 64 workers.

configs:
  server: { file: ./server.py }
