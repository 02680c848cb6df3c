# Each change takes effect with the next apply: a secret file, a password, a config, a variable removed from an
# env_file, and the removal of the service in extra.yaml. Its claim stays, and `untouched` keeps its pod.
x-idle: &idle
  image: busybox:1
  command: sleep 9999
  stop_grace_period: 1s
services:
  secret:
    <<: *idle
    secrets: [key]
  password:
    <<: *idle
    environment: {DB_PASSWORD: "password-${VERSION:-1}"}
  config:
    <<: *idle
    configs: [settings]
  variables:
    <<: *idle
    env_file: variables.env
  untouched:
    <<: *idle
    environment: {API_TOKEN: constant}
secrets:
  key: {file: key.txt}
configs:
  settings: {content: "settings-${VERSION:-1}"}
