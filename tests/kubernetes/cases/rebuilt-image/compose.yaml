# After a change of the Dockerfile, the next apply runs the new image.
services:
  web:
    build: .
    stop_grace_period: 1s
