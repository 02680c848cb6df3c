# A mounted file hides the file of the same name in a mounted folder.
services:
  app:
    image: busybox:1
    command: sh -c 'cat /etc/app/*.conf; sleep 9999'
    volumes:
      - ./settings:/etc/app:ro
      - ./production.conf:/etc/app/app.conf:ro
