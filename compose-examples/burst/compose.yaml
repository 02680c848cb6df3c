services:
  api:
    image: python:3.11-slim
    command: python3 /server.py
    configs: [{ source: server, target: /server.py }, { source: http2, target: /http2.py }]
    stop_signal: SIGKILL # As process 1, Python would not notice SIGTERM.
    expose: [8000] # A new replica gets requests once it listens.
    x-ingress: { host: burst.localhost, protocol: h2c }
    x-autoscale:
      min: 1
      max: 6
      concurrency: 60 # A replica has 64 workers.

configs:
  server: { file: ./server.py }
  http2: { file: ./http2.py }
