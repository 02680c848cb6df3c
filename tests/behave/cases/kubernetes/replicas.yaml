# How many containers run, and how they are reached.
services:
  agent:
    image: example/agent
    deploy: {mode: global}
    ports: [{name: metrics, target: 9100, published: "19100", mode: host, app_protocol: http}]
  scaled:
    image: example/scaled
    scale: 2
    deploy: {endpoint_mode: dnsrr}
    healthcheck: {test: "ready || exit 1"}
  stopped:
    image: example/stopped
    deploy: {replicas: 0}
  worker:
    image: example/worker
    depends_on: {scaled: {condition: service_healthy, required: false}}
