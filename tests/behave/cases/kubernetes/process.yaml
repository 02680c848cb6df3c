# Settings of the process and its namespaces.
services:
  hooked:
    image: example/hooked
    command: [serve, "$$(HOME)", "$$$$"]
    environment: {FIRST: "1", SECOND: "$$(FIRST)"}
    post_start: [{command: [announce]}]
    dns_search: [example.test]
    dns_opt: ["attempts:3"]
    cpu_period: 100000
    cpu_quota: 30000
    security_opt: ["seccomp:unconfined"]
    healthcheck: {disable: true}
  inspector:
    image: example/inspector
    pid: service:hooked
  node:
    image: example/node
    network_mode: host
    uts: host
    pid: host
  unused:
    image: example/unused
    user: "1000"
    stdin_open: true
