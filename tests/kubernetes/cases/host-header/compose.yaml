# The health check sends `localhost` as its Host header, so `web` becomes healthy.
services:
  web:
    image: python:3.11-slim
    stop_grace_period: 1s
    expose: ["8000"]
    command:
      - python3
      - -c
      - |
        import http.server as h
        class OnlyKnownHosts(h.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200 if self.headers["Host"].startswith("localhost") else 400)
                self.end_headers()
        h.HTTPServer(("", 8000), OnlyKnownHosts).serve_forever()
    healthcheck:
      test: ["CMD", "python3", "-c", "import urllib.request; urllib.request.urlopen('http://localhost:8000/')"]
      interval: 5s
