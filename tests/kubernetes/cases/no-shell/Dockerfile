FROM busybox:1 AS parts
RUN mkdir -p /out/site && echo hello >/out/site/index.html && cp /bin/busybox /out/httpd && ln /out/httpd /out/cat

FROM scratch
COPY --from=parts /out /
CMD ["/httpd", "-f", "-p", "8080", "-h", "/site"]
