{{- define "fanfare.node" -}}
# Covers the preStop delay below, the timeouts of a graceful shutdown (41 s), and the grace period.
terminationGracePeriodSeconds: {{ add 55 (include "fanfare.grace" .) }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- include "fanfare.user" . | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ range . }}
  - name: {{ . }}{{ end }}
{{- end }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: {{ .Values.spread }}
    {{- if and (eq .Values.spread "DoNotSchedule") (not (include "fanfare.crowded" .)) }}
    # Without this, the skew counts only the machines that exist, and one machine may get all nodes.
    minDomains: {{ min 3 .Values.nodes }}
    {{- end }}
    nodeTaintsPolicy: Honor
    labelSelector:
      matchLabels: {{- include "fanfare.select" . | nindent 8 }}
        app.kubernetes.io/component: node
  {{- if eq .Values.spread "DoNotSchedule" }}
  # Not combined with another soft constraint: the scheduler would ignore both for machines that have no zone.
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "fanfare.select" . | nindent 8 }}
        app.kubernetes.io/component: node
  {{- end }}
containers:
  - name: fanfare
    image: {{ include "fanfare.image" . | quote }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    env: {{- include "fanfare.env" . | nindent 6 }}
    ports:
      - {name: edge, containerPort: 8080}
      - {name: grpc, containerPort: 9090}
      - {name: peer, containerPort: 7070}
      - {name: ops, containerPort: 9100}
    # Readiness fails on all nodes if the majority is lost.
    readinessProbe:
      httpGet: {path: /readyz, port: ops}
      periodSeconds: 2
      timeoutSeconds: 2
      failureThreshold: 2
    # This checks liveness only, because a restart neither restores a majority nor speeds up log recovery.
    livenessProbe:
      httpGet: {path: /healthz, port: ops}
      periodSeconds: 10
      timeoutSeconds: 10
      failureThreshold: 6
    # The delay lets load balancers stop sending clients here. Then the node gets SIGTERM: it hands over its shards,
    # moves its sessions to other nodes, and exits.
    lifecycle:
      preStop: {sleep: {seconds: 4}}
    resources: {{- toYaml .Values.resources | nindent 6 }}
    securityContext: {{- include "fanfare.confined" . | nindent 6 }}
    volumeMounts:
      - {name: data, mountPath: /var/lib/fanfare}
      # A directory and no `subPath`, so that a changed secret reaches the running node.
      - {name: fanfare-secret, mountPath: /etc/fanfare/secret, readOnly: true}
      {{- if .Values.tls.nodes }}
      - {name: tls, mountPath: /etc/fanfare/tls, readOnly: true}
      {{- end }}
      {{- if .Values.tls.edge }}
      - {name: edge, mountPath: /etc/fanfare/edge, readOnly: true}
      {{- end }}
      {{- with .Values.extraVolumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
volumes:
  # Only this container mounts it, so it may be readable whichever user and group the pod has.
  - name: fanfare-secret
    secret:
      secretName: {{ include "fanfare.secret" . }}
      defaultMode: 0444
      items: [{key: secret, path: secret}]
  {{- with .Values.tls.nodes }}
  - {name: tls, secret: {secretName: {{ . }}, defaultMode: 0440}}
  {{- end }}
  {{- with .Values.tls.edge }}
  - {name: edge, secret: {secretName: {{ . }}, defaultMode: 0440}}
  {{- end }}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- $name := include "fanfare.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "fanfare.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.nodes }}
  # Start all pods at once. In sequence, the first would wait for a majority, and the second for the first.
  podManagementPolicy: Parallel
  # An update still restarts one node at a time, and continues a minute after that node is ready. By then it has
  # caught up, unless it was far behind.
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 60
  selector:
    matchLabels: {{- include "fanfare.select" . | nindent 6 }}
      app.kubernetes.io/component: node
  template:
    metadata:
      labels: {{- include "fanfare.labels" . | nindent 8 }}
        app.kubernetes.io/component: node
    spec: {{- include "fanfare.merge" (dict "spec" (include "fanfare.node" . | fromYaml) "pod" .Values.pod) | nindent 6 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
---
# Allow maintenance to evict only one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "fanfare.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "fanfare.select" . | nindent 6 }}
      app.kubernetes.io/component: node
