# The image that stands in for every image of a compared file.
FROM python:3.11-slim
ARG USERS
RUN for user in $USERS; do id "$user" >/dev/null 2>&1 || useradd --system --user-group "$user"; done
COPY *.py /probe/
# Compiles all that the probe imports, which would otherwise happen at each start.
RUN cd /probe && python3 -c "import probe, concurrent.futures.thread, encodings.idna"
# -I and -S: neither the environment nor the working directory of the service changes how it starts.
ENTRYPOINT ["python3", "-ISB", "/probe/probe.py"]
CMD ["command-of-the-image"]
