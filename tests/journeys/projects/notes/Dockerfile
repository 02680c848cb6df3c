ARG REGISTRY
FROM $REGISTRY/django:5.2
ENV DJANGO_SETTINGS_MODULE=notes.settings
WORKDIR /app
COPY notes notes
RUN install -d -o nobody /uploads
USER nobody
