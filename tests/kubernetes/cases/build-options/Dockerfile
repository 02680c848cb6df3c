FROM busybox:1
ARG REGISTRY_TOKEN
COPY --from=shared greeting /
RUN --mount=type=secret,id=key,required=true --mount=type=ssh,required=true \
    echo "${#REGISTRY_TOKEN}" $(cat /greeting /run/secrets/key) $(ls -d /sys/class/net/docker0) >/built
CMD ["sleep", "9999"]
