FROM busybox:1
COPY actor.sh /www/cgi-bin/page
RUN echo first >/tag && touch /www/index.html && mkdir -m 777 /data
ENTRYPOINT ["/www/cgi-bin/page"]
