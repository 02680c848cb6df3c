# After a tag has moved in the registry, only `always` gets the new image. `never` does not pull a missing one.
x-print: &print
  image: ${IMAGE}:1
  command: sh -c 'echo "pod ${VERSION}, image $$BUILD"; sleep 9999'
  stop_grace_period: 1s
  deploy: {placement: {constraints: [node.hostname == h1]}}
services:
  always: {<<: *print, pull_policy: always}
  missing: {<<: *print, pull_policy: missing, image: "${IMAGE}:2"}
  never: {<<: *print, pull_policy: never, image: "${IMAGE}:3"}
