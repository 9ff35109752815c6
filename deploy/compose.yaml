# Three members and an edge on one machine. docs/operate/containers.md has the steps.
name: quorate

x-container: &container
  image: quorate:0.6.0
  pull_policy: never
  # A member that was removed exits with 0, and rejoins at its next start.
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g
  stop_grace_period: 30s

x-member-environment: &member-environment
  QUORATE_SECRET: ${QUORATE_SECRET:?set it in deploy/.env to the output of openssl rand -hex 32}
  QUORATE_PEER_SECRET: ${QUORATE_PEER_SECRET:?set it in deploy/.env to the output of openssl rand -hex 32}
  ETCD_REQUIRE_SECRET: "true"
  ETCD_DATA_DIR: /var/lib/quorate
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  # The health check reads here why a member waits.
  ETCD_LISTEN_METRICS_URLS: http://127.0.0.1:2381
  ETCD_MEMBER_SET_URL: http://quorate-{n}:2380
  ETCD_MEMBER_SET_SIZE: "3"
  ETCD_MEMBER_SET_RECOVER_FROM: ${QUORATE_RECOVER_FROM:-}
  ETCD_BUMP_REVISION: ${QUORATE_RECOVER_BUMP_REVISION:-0}
  ETCD_MARK_COMPACTED: ${QUORATE_RECOVER_MARK_COMPACTED:-false}
  ETCD_AUTO_COMPACTION_RETENTION: 1h
  # Continuous backup is on if this names a bucket, such as s3://backups/quorate.
  ETCD_BACKUP_URL: ${QUORATE_BACKUP_URL:-}
  # If all volumes are empty, the backup is restored: its newest state, unless these say otherwise.
  ETCD_MEMBER_SET_RESTORE_AT: ${QUORATE_RESTORE_AT:-}
  ETCD_MEMBER_SET_RESTORE_TIMELINE: ${QUORATE_RESTORE_TIMELINE:-}
  ETCD_MEMBER_SET_RESTORE_BUMP_REVISION: ${QUORATE_RESTORE_BUMP_REVISION:-}
  ETCD_MEMBER_SET_START_EMPTY: ${QUORATE_START_EMPTY:-}
  AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID:-}
  AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY:-}
  AWS_ENDPOINT_URL: ${AWS_ENDPOINT_URL:-}
  AWS_REGION: ${AWS_REGION:-}
  QUORATE_BACKUP_KEY: ${QUORATE_BACKUP_KEY:-}
  QUORATE_BACKUP_KEY_ALSO: ${QUORATE_BACKUP_KEY_ALSO:-}
  # Commands in the container, as in `docker compose exec quorate-0 quorate member list`, present this.
  ETCDCTL_TOKEN: ${QUORATE_SECRET}

services:
  quorate-0:
    <<: *container
    # Compose builds the image once, before it creates any container.
    build: { context: .., dockerfile: deploy/Dockerfile }
    pull_policy: build
    command: [--name=quorate-0, "--advertise-client-urls=http://quorate-0:2379"]
    environment: *member-environment
    volumes: ["data-0:/var/lib/quorate"]
    ports: ["127.0.0.1:2379:2379"]

  quorate-1:
    <<: *container
    depends_on: [quorate-0]
    command: [--name=quorate-1, "--advertise-client-urls=http://quorate-1:2379"]
    environment: *member-environment
    volumes: ["data-1:/var/lib/quorate"]
    ports: ["127.0.0.1:22379:2379"]

  quorate-2:
    <<: *container
    depends_on: [quorate-0]
    command: [--name=quorate-2, "--advertise-client-urls=http://quorate-2:2379"]
    environment: *member-environment
    volumes: ["data-2:/var/lib/quorate"]
    ports: ["127.0.0.1:32379:2379"]

  edge:
    <<: *container
    depends_on: [quorate-0]
    command: [edge, --host=0.0.0.0, --port=8787]
    environment:
      QUORATE_PEERS: http://quorate-0:2379,http://quorate-1:2379,http://quorate-2:2379
      QUORATE_SECRET: ${QUORATE_SECRET}
      QUORATE_JWT_KEYS: ${QUORATE_JWT_KEYS:-}
      QUORATE_ORIGINS: ${QUORATE_ORIGINS:-}
    ports: ["127.0.0.1:8787:8787"]
    healthcheck:
      test:
        - CMD
        - node
        - -e
        - >-
          fetch('http://127.0.0.1:8787/healthz', { headers: { 'x-quorate-secret': process.env.QUORATE_SECRET } })
          .then(async (r) => { if (!r.ok) throw new Error(await r.text()); })
          .catch((e) => { console.log((e.cause ?? e).message); process.exit(1); })

volumes:
  data-0:
  data-1:
  data-2:
