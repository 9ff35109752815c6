{{- $name := include "quorate.name" . }}
{{- $scheme := include "quorate.scheme" . }}
{{- $domain := include "quorate.domain" . }}
{{- $member := list . "member" }}
{{- $backup := .Values.backup }}
{{- /* With --reuse-values, an upgrade from an earlier chart has no `restore`. */}}
{{- $restore := .Values.restore | default dict }}
{{- if ne (hasPrefix "file:" $backup.url) (not (empty $backup.existingClaim)) }}
{{- fail "backup.url=file:///backups and backup.existingClaim need each other" }}
{{- end }}
{{- if and (not $backup.url) (or $restore.at $restore.timeline $restore.bumpRevision $restore.startEmpty) }}
{{- fail "the values under restore need backup.url" }}
{{- end }}
{{- if and $restore.startEmpty (or $restore.at $restore.timeline) }}
{{- fail "restore.startEmpty contradicts restore.at and restore.timeline" }}
{{- end }}
{{- if and .Values.tls.clientCertAuth (not .Values.tls.existingSecret) }}
{{- fail "tls.clientCertAuth needs tls.existingSecret" }}
{{- end }}
{{- if and .Values.tls.clientCertAuth .Values.edge.enabled }}
{{- fail "tls.clientCertAuth would lock out the edge, which presents no certificate: set only one of it and edge.enabled" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorate.labels" $member | nindent 4 }}
spec:
  # Members read this number from the API. The pod template omits it, so scaling restarts no pod.
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-members
  # No member is ready without a quorum, so pods must not wait for each other.
  # A rolling update then doesn't wait for a pod that was down before it: upgrade only a healthy cluster.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "quorate.selector" $member | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.labels" $member | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      # A member that is scaled away takes up to 25 seconds to leave, and then up to 7 to shut down.
      terminationGracePeriodSeconds: 40
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quorate.selector" $member | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "quorate.selector" $member | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.selector" $member | nindent 14 }}
      containers:
        - name: member
          {{- include "quorate.container" . | nindent 10 }}
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/quorate
            - --member-set-url={{ $scheme }}://{{ $name }}-{n}.{{ $domain }}:2380
            - --member-set-size=statefulset
            {{- with .Values.recoverFrom }}
            - --member-set-recover-from={{ . }}
            {{- with $.Values.recoverBumpRevision }}
            - --bump-revision={{ int64 . }}
            - --mark-compacted
            {{- end }}
            {{- end }}
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
            {{- if .Values.tls.clientCertAuth }}
            - --client-cert-auth
            - --trusted-ca-file=/etc/quorate/tls/ca.crt
            {{- else }}
            - --require-secret
            {{- end }}
            - --quota-backend-bytes={{ int64 .Values.quotaBytes }}
            - --auto-compaction-mode={{ .Values.compaction.mode }}
            {{- $retention := .Values.compaction.retention }}
            - {{ printf "--auto-compaction-retention=%v" (kindIs "string" $retention | ternary $retention (int64 $retention)) | quote }}
            {{- with .Values.backup.url }}
            - {{ printf "--backup-url=%s" . | quote }}
            {{- end }}
            {{- with $restore.at }}
            - {{ printf "--member-set-restore-at=%s" . | quote }}
            {{- end }}
            {{- with $restore.timeline }}
            - {{ printf "--member-set-restore-timeline=%s" . | quote }}
            {{- end }}
            {{- with $restore.bumpRevision }}
            - --member-set-restore-bump-revision={{ int64 . }}
            {{- end }}
            {{- with $restore.startEmpty }}
            - {{ printf "--member-set-start-empty=%s" . | quote }}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - --cert-file=/etc/quorate/tls/tls.crt
            - --key-file=/etc/quorate/tls/tls.key
            - --peer-cert-file=/etc/quorate/tls/tls.crt
            - --peer-key-file=/etc/quorate/tls/tls.key
            - --peer-trusted-ca-file=/etc/quorate/tls/ca.crt
            - --peer-client-cert-auth
            # A new pod's address has no DNS name yet. The certificate and the peer secret identify it.
            - --peer-skip-client-san-verification
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            {{- include "quorate.secretVariable" (list . "QUORATE_SECRET" false) | nindent 12 }}
            {{- include "quorate.secretVariable" (list . "QUORATE_SECRET_ALSO" true) | nindent 12 }}
            {{- include "quorate.secretVariable" (list . "QUORATE_PEER_SECRET" false) | nindent 12 }}
            {{- include "quorate.secretVariable" (list . "QUORATE_PEER_SECRET_ALSO" true) | nindent 12 }}
            # These let `kubectl exec POD -- quorate ...` reach the pod's own member.
            - { name: ETCDCTL_TOKEN, value: $(QUORATE_SECRET) }
            - { name: ETCDCTL_ENDPOINTS, value: "{{ $scheme }}://$(POD_NAME).{{ $domain }}:2379" }
            {{- if .Values.tls.existingSecret }}
            - { name: ETCDCTL_CACERT, value: /etc/quorate/tls/ca.crt }
            {{- end }}
            {{- if .Values.tls.clientCertAuth }}
            - { name: ETCDCTL_CERT, value: /etc/quorate/tls/tls.crt }
            - { name: ETCDCTL_KEY, value: /etc/quorate/tls/tls.key }
            {{- end }}
            {{- if $backup.caSecret }}
            - { name: NODE_EXTRA_CA_CERTS, value: /etc/quorate/backup-ca/ca.crt }
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.backup.existingSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # /livez needs no quorum, so an outage restarts no pod. A check takes at most 5 seconds.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 6
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 6
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 3
            timeoutSeconds: 6
            failureThreshold: 3
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/quorate }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.tls.existingSecret }}
            - { name: tls, mountPath: /etc/quorate/tls, readOnly: true }
            {{- end }}
            {{- if $backup.caSecret }}
            - { name: backup-ca, mountPath: /etc/quorate/backup-ca, readOnly: true }
            {{- end }}
            {{- if $backup.existingClaim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- with $backup.caSecret }}
        - name: backup-ca
          secret:
            secretName: {{ quote . }}
            items: [{ key: ca.crt, path: ca.crt }]
        {{- end }}
        {{- with $backup.existingClaim }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ quote . }} }
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: { secretName: {{ quote . }} }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote .Values.persistence.size }} }
{{- if .Values.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorate.labels" $member | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.selector" $member | nindent 6 }}
{{- end }}
