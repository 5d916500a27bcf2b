{{/* The values and the pod spec of the edge nodes. */}}

{{/*
The defaults of `edgeNodes` in values.yaml. `helm upgrade --reuse-values` lacks them if the installed chart had no edge
nodes. deploy/try-chart checks that both agree.
*/}}
{{- define "fanfare.edgeDefaults" -}}
replicas: 2
autoscaling:
  enabled: true
  minReplicas: 2
  maxReplicas: 20
  cpu: 60
  memory: 60
  sessions: 0
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
      policies: [{type: Pods, value: 1, periodSeconds: 120}]
maxUnavailable: 10%
resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 1Gi}
service: {type: ClusterIP}
{{- end }}

{{/* Prints the maps of a list as one. A key replaces the same key of earlier maps, even if its value is empty. */}}
{{- define "fanfare.overlay" -}}
{{- $all := dict }}
{{- range . }}{{ range $key, $value := . | default dict }}{{ $_ := set $all $key $value }}{{ end }}{{ end }}
{{- toYaml $all }}
{{- end }}

{{/* Prints `edgeNodes`, with defaults for what is missing. */}}
{{- define "fanfare.edgeValues" -}}
{{- $defaults := include "fanfare.edgeDefaults" . | fromYaml }}
{{- $edge := include "fanfare.overlay" (list $defaults .Values.edgeNodes) | fromYaml }}
{{- range list "autoscaling" "service" }}
  {{- $_ := set $edge . (include "fanfare.overlay" (list (get $defaults .) (get $edge .)) | fromYaml) }}
{{- end }}
{{- toYaml $edge }}
{{- end }}

{{/* Prints the pod spec of an edge node: `fanfare.node`, with the edge nodes' values in place of the common ones. */}}
{{- define "fanfare.edgePod" -}}
{{- $edge := include "fanfare.edgeValues" . | fromYaml }}
{{- $settings := include "fanfare.overlay" (list .Values.settings $edge.settings) | fromYaml }}
{{- $own := dict "settings" $settings "resources" $edge.resources }}
{{- $values := include "fanfare.overlay" (list .Values $own) | fromYaml }}
{{- $spec := include "fanfare.node" (dict "edge" true "Values" $values "Release" .Release "Chart" .Chart) | fromYaml }}
{{- $common := omit (.Values.pod | default dict) "topologySpreadConstraints" }}
{{- include "fanfare.merge" (dict "spec" $spec "pod" (include "fanfare.overlay" (list $common $edge.pod) | fromYaml)) }}
{{- end }}
