# The image of a member, of the edge and of the command line. Build it in the root of a clone:
#   docker build -f deploy/Dockerfile -t quorate:0.6.0 .
FROM node:26-slim AS build
WORKDIR /src
COPY . .
# The image gets the files of the published package, and the dependencies in the lock file's versions.
RUN npm ci --ignore-scripts \
 && node node-runner/bin/build.js --lenient \
 && npm pack --ignore-scripts \
 && mkdir image \
 && tar -xzf quorate-*.tgz -C image --strip-components=1 \
 && npm prune --omit=dev --ignore-scripts \
 && mv node_modules image/

FROM node:26-slim
COPY --from=build /src/image /opt/quorate
RUN chmod 755 /opt/quorate/node-runner/bin/quorate.js \
 && ln -s /opt/quorate/node-runner/bin/quorate.js /usr/local/bin/quorate \
 && install -d -o 1000 -g 1000 -m 700 /var/lib/quorate
# Kubernetes can verify only a numeric user as non-root. This one is the base image's `node`.
USER 1000:1000
# Nothing else is written to, except for an optional code cache in /tmp.
# As a volume, it keeps a member's data when Compose recreates a container that mounts none.
VOLUME /var/lib/quorate
WORKDIR /var/lib/quorate
EXPOSE 2379 2380 8787
HEALTHCHECK --interval=10s --timeout=8s --start-period=60s \
  CMD ["node", "-e", "fetch(new URL('/readyz', process.env.ETCD_LISTEN_METRICS_URLS?.split(',')[0] || 'http://127.0.0.1:2379')).then(async (r) => { if (!r.ok) throw new Error(await r.text()); }).catch((e) => { console.log((e.cause ?? e).message); process.exit(1); })"]
ENTRYPOINT ["quorate"]
CMD ["--data-dir=/var/lib/quorate", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://localhost:2379", "--require-secret", "--auto-compaction-retention=1h"]
