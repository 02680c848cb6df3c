# `app` starts after the HEALTHCHECK in the image of `slow` succeeds.
services:
  slow:
    build: .
    command: [sh, -c, 'httpd -p 8080 -h /; sleep 20; touch /ready; sleep 9999']
  app:
    image: busybox:1.37
    command: sh -c 'wget -q http://slow:8080/ready && echo started in time || echo started early; sleep 9999'
    depends_on: {slow: {condition: service_healthy}}
