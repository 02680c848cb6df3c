# The copy waits until the old pod has ended, which saves its state while it stops.
services:
  store:
    image: busybox:1
    command: [sh, -c, 'v=$$(cat /data/state || echo empty); echo "loaded $$v"; trap "sleep 15; echo $$v > /data/state; exit" TERM; sleep 9999 & wait']
    stop_grace_period: 30s
    volumes: ["data:/data"]
volumes: {data: {}}
