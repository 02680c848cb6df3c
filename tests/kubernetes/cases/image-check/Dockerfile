FROM busybox:1
HEALTHCHECK --interval=2s --retries=60 CMD test -e /ready
