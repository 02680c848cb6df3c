# Like the official rootless image.
FROM debian:bookworm-slim
COPY . /opt/app
RUN useradd -u 1000 -d /var/lib/gitea/git git && install -d -o git -g git /var/lib/gitea /etc/gitea
ENV PATH=/opt/app/bin:$PATH GITEA_WORK_DIR=/var/lib/gitea GITEA_CUSTOM=/var/lib/gitea/custom HOME=/var/lib/gitea/git USER=git
USER 1000:1000
WORKDIR /var/lib/gitea
VOLUME /var/lib/gitea /etc/gitea
EXPOSE 2222 3000
ENTRYPOINT ["/opt/app/gitea-entrypoint.sh"]
CMD ["gitea", "-c", "/etc/gitea/app.ini", "web"]
