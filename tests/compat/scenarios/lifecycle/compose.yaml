services:
  web:
    image: nginx:1
    ports: ["8080:80"]
