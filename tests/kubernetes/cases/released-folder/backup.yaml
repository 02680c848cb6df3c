services:
  backup:
    image: busybox:1.37
    command: sleep 9999
    volumes: ["data:/data:ro", "files:/files:ro", "./uploads:/uploads:ro"]
