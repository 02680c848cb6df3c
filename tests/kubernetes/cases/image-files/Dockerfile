FROM busybox:1
RUN mkdir /site /empty && touch /site/page /site/.hidden /empty/file && ln -s page /site/link \
    && chown -Rh 33:33 /site && chmod 750 /site && chmod 600 /site/.hidden
