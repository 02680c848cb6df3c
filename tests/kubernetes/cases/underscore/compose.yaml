# Each use of the name `my_cache` works or is reported. A value that is not a host name stays unchanged.
services:
  my_cache:
    image: redis:7
  client:
    image: redis:7
    environment: {URL: "redis://my_cache:6379", DATABASE: my_cache, HOST: my_cache}
    command: [sh, -c, 'echo $$URL $$DATABASE $$HOST; while sleep 3; do redis-cli -h my_cache ping || echo FAILED; done']
  from-file:
    image: redis:7
    volumes: ["./host.txt:/host.txt:ro"]
    command: [sh, -c, 'while sleep 3; do redis-cli -h $$(cat /host.txt) ping || echo FAILED; done']
