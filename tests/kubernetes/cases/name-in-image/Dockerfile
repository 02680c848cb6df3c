FROM busybox:1.37
CMD ["sh", "-c", "while sleep 1; do nc -z backend 8080 && echo reached; done"]
