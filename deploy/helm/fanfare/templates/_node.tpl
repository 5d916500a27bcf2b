{{/* The pod spec of a storage node, or of an edge node if `.edge` is set (see edge-nodes.yaml). */}}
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
  {{- if .edge }}
  # An edge node holds no data, so it starts even if it has to share a machine. One constraint only: the scheduler
  # would ignore both for machines that have no zone.
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "fanfare.selectEdges" . | nindent 8 }}
  {{- else }}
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
  {{- end }}
containers:
  - name: fanfare
    image: {{ include "fanfare.image" . | quote }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    env: {{- include "fanfare.env" . | nindent 6 }}
    ports:
      - {name: edge, containerPort: 8080}
      - {name: grpc, containerPort: 9090}
      {{- if not .edge }}
      - {name: peer, containerPort: 7070}
      {{- end }}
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
      {{- if not .edge }}
      - {name: data, mountPath: /var/lib/fanfare}
      {{- end }}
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
  - name: tls
    secret:
      secretName: {{ . }}
      defaultMode: 0440
      {{- if and $.edge (not $.Values.tls.certManager) }}
      # Edge nodes face the clients, so they do not get the keys of the storage nodes.
      items: [{key: ca.pem, path: ca.pem}, {key: edge.pem, path: edge.pem}, {key: edge.key, path: edge.key}]
      {{- end }}
  {{- end }}
  {{- with .Values.tls.edge }}
  - {name: edge, secret: {secretName: {{ . }}, defaultMode: 0440}}
  {{- end }}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
