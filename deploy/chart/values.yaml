# docs/operate/kubernetes.md has the steps to install, scale, upgrade and restore.

# The number of members: 1, 3, 5, 7 or 9. With 0, the cluster stops and keeps its members.
replicas: 3

image:
  # Build it from deploy/Dockerfile, and push it to your registry.
  repository: quorate
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# A Secret with the keys QUORATE_SECRET and QUORATE_PEER_SECRET. If this is empty, the chart generates
# one, and never changes it again. Set it if you render with `helm template` or Argo CD, which can't
# read the generated Secret back.
existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. It turns on TLS for clients
  # and between members. Decide before the first install.
  existingSecret: ""
  # Every client needs a certificate from that CA, and etcd's clients need no secret.
  clientCertAuth: false

persistence:
  # This holds the quota twice, for a defragmentation or a rejoin, and the log.
  size: 8Gi
  # Empty selects the default class.
  storageClass: ""

resources:
  requests: { cpu: 250m, memory: 1Gi }
  limits: { memory: 1Gi }

# The database size at which writes are refused.
quotaBytes: 2147483648

compaction:
  # "periodic" with a duration, or "revision" with a number of revisions.
  mode: periodic
  retention: 1h

backup:
  # Turns on continuous backup, such as s3://backups/quorate. If all volumes are empty, it is restored.
  url: ""
  # A Secret with the bucket's variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""
  # A Secret whose ca.crt signs the certificate of AWS_ENDPOINT_URL.
  caSecret: ""
  # A ReadWriteMany claim in place of a bucket. It is mounted at /backups, so `url` is file:///backups.
  existingClaim: ""

# These act only when all volumes are empty. By default, the backup's newest state is restored.
restore:
  # A time with its zone, such as 2026-03-14T09:30:00Z, or revision:N.
  at: ""
  # The timeline to restore, if the pods' logs ask for one.
  timeline: ""
  # Added to the revision, so that clients that outlive the restore reload.
  bumpRevision: 0
  # The name of the backup's newest timeline, to start empty beside it.
  startEmpty: ""

serviceAccount:
  # Such as eks.amazonaws.com/role-arn, which gives the members a role for the bucket.
  annotations: {}

# After the loss of quorum: the id of the member whose data the cluster continues with, in quotes.
recoverFrom: ""
# Added to the revision by that recovery, so that fencing tokens grow and clients reload.
recoverBumpRevision: 0

# "required" never puts two members on one node. "preferred" does if there are too few nodes.
antiAffinity: preferred

disruptionBudget:
  enabled: true

monitoring:
  # Both need the Prometheus Operator.
  serviceMonitor: false
  alerts: false
  # The labels by which your Prometheus selects them, such as `release: prometheus`.
  labels: {}

# The edge on Node: the HTTP API, and tokens for browsers.
edge:
  enabled: false
  replicas: 2
  # Its settings, such as QUORATE_ORIGINS. QUORATE_JWT_KEYS comes from the Secret.
  env: {}
  # The header in which your ingress reports the caller's address, such as x-forwarded-for.
  addressHeader: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }

# Further flags and variables of the members.
extraArgs: []
extraEnv: []

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# On OpenShift, which assigns the ids, set these three to null.
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
