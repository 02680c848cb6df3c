FROM debian:bookworm-slim
COPY node /usr/local/bin/node
COPY node_modules /usr/src/node-red/node_modules
RUN useradd -u 1000 -d /usr/src/node-red node-red && install -d -o node-red -g node-red /data
USER node-red
WORKDIR /usr/src/node-red
EXPOSE 1880
HEALTHCHECK CMD node -e "require('http').get('http://127.0.0.1:1880',r=>process.exit(r.statusCode<500?0:1)).on('error',()=>process.exit(1))"
ENTRYPOINT ["node", "node_modules/node-red/red.js", "--userDir", "/data"]
