# HOUR is the current hour in Tokyo, so `tokyo` is due every minute, and `utc` is not. Its second run waits for the
# first. After an outage, one run makes up for the missed ones, except with `skip`.
x-job: &job
  image: busybox:1.37
  command: sh -c 'echo started; until [ -e /done ]; do sleep 1; done; sleep 1'
  stop_grace_period: 1s
jobs:
  manual:
    <<: *job
    triggers: {manual: true}
  tokyo:
    <<: *job
    triggers: {schedule: [{cron: "${MINUTE:-*} ${HOUR},${NEXT_HOUR} * * *", timezone: Asia/Tokyo, concurrency: queue}]}
  utc:
    <<: *job
    triggers: {schedule: ["0 ${HOUR} * * *"]}
  skip:
    <<: *job
    triggers: {schedule: [{cron: "0 ${HOUR} * * *", missed_fires: skip}]}
