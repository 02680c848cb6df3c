services:
  backup:
    image: busybox:1.37
    command: sleep 9999
    stop_grace_period: 1s
    volumes: ["photos:/from/photos", "letters:/from/letters"]
