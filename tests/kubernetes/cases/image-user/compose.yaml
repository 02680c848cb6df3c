# A new volume gets the owner that its folder has in the image, also on a disk that belongs to root.
services:
  app:
    build: .
    volumes: ["data:/data"]
volumes: {data: {}}
