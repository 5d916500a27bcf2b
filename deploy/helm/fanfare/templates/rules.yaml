{{/* The part of the init job that applies `rules`. With a node's environment, the command signs its own token. */}}
{{- define "fanfare.applyRules" -}}
{{- $node := include "fanfare.node" . | fromYaml }}
{{- $container := first $node.containers }}
containers:
  - name: rules
    image: {{ $container.image | quote }}
    imagePullPolicy: {{ $container.imagePullPolicy }}
    args: [topic, apply, /etc/fanfare/rules/rules.toml, --grpc, {{ include "fanfare.grpc" . | quote }}{{ if .Values.pruneRules }}, --prune{{ end }}{{ if .Values.rulesMayDrop }}, --yes{{ end }}]
    env: {{- toYaml $container.env | nindent 6 }}
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {memory: 128Mi}
    securityContext: {{- toYaml $container.securityContext | nindent 6 }}
    volumeMounts:
      - {name: fanfare-rules, mountPath: /etc/fanfare/rules, readOnly: true}
      {{- range $container.volumeMounts }}{{ if ne .name "data" }}
      - {{ toJson . }}
      {{- end }}{{ end }}
volumes:
  - {name: fanfare-rules, configMap: {name: {{ include "fanfare.name" . }}-rules}}
  {{- toYaml $node.volumes | nindent 2 }}
{{- end }}
{{- if .Values.rules }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fanfare.name" . }}-rules
  labels: {{- include "fanfare.labels" . | nindent 4 }}
data:
  rules.toml: {{ .Values.rules | quote }}
{{- end }}
