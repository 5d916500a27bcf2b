{{/* The values and the pod spec of the jobs that take and restore snapshots. */}}

{{/*
The defaults of `snapshots` in values.yaml. `helm upgrade --reuse-values` lacks them if the installed chart had no
snapshots. deploy/try-chart checks that both agree.
*/}}
{{- define "fanfare.snapshotDefaults" -}}
schedule: "0 3 * * *"
timeZone: Etc/UTC
keepLast: 3
keepWithin: 7d
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}
{{- end }}

{{/* Prints `snapshots`, with defaults for what is missing. */}}
{{- define "fanfare.snapshotValues" -}}
{{- $defaults := include "fanfare.snapshotDefaults" . | fromYaml }}
{{- include "fanfare.overlay" (list $defaults (.Values.snapshots | default dict)) }}
{{- end }}

{{/* Prints "true" if the cluster is restored instead of created. */}}
{{- define "fanfare.restores" -}}
{{- if (.Values.restore | default dict).enabled }}true{{ end }}
{{- end }}

{{/*
Prints a pod spec. `.commands` maps `containers`, and optionally `initContainers`, to subcommands of `fanfare snapshot`
with their flags. `.env` has more variables. With a node's environment, the command signs its own token.
With `.offline`, the pod needs none of the nodes' Secrets.
*/}}
{{- define "fanfare.snapshotSpec" -}}
{{- $root := .root }}
{{- $values := include "fanfare.snapshotValues" $root | fromYaml }}
{{- if eq (empty $values.volume) (empty $values.s3) }}
  {{- fail "snapshots and restores need a repository: set either snapshots.volume or snapshots.s3" }}
{{- end }}
{{- $node := include "fanfare.node" $root | fromYaml }}
{{- $container := first $node.containers }}
{{- if .offline }}
  {{- $_ := set $node "volumes" ($root.Values.extraVolumes | default list) }}
  {{- $_ := set $container "volumeMounts" ($root.Values.extraVolumeMounts | default list) }}
  {{- $_ := set $container "env" ($root.Values.extraEnv | default list) }}
{{- end }}

{{- $extraEnv := concat ($values.extraEnv | default list) (.env | default list) }}
{{- $replaced := list }}
{{- range $extraEnv }}{{ $replaced = append $replaced .name }}{{ end }}
{{- $env := list }}
{{- range $container.env }}{{ if not (has .name $replaced) }}{{ $env = append $env . }}{{ end }}{{ end }}

{{- /* The command needs the certificate of the nodes' authority, and none of their keys. */}}
{{- $ca := include "fanfare.ca" $root | base }}
{{- $volumes := list }}
{{- range $node.volumes }}
  {{- if and $root.Values.tls.nodes (eq .name "tls") }}{{ $_ := set .secret "items" (list (dict "key" $ca "path" $ca)) }}{{ end }}
  {{- if ne .name "edge" }}{{ $volumes = append $volumes . }}{{ end }}
{{- end }}
{{- $mounts := list }}
{{- range $container.volumeMounts }}{{ if not (has .name (list "data" "edge")) }}{{ $mounts = append $mounts . }}{{ end }}{{ end }}

{{- $repository := $values.s3 | default "/var/backups/fanfare" }}
{{- if $values.volume }}
  {{- $volumes = append $volumes (set (deepCopy $values.volume) "name" "fanfare-snapshots") }}
  {{- $mounts = append $mounts (dict "name" "fanfare-snapshots" "mountPath" $repository "readOnly" (not (empty .readOnly))) }}
{{- end }}
# A failed pod is kept, so that its log can be read.
restartPolicy: Never
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson $node.securityContext }}
{{- with $node.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $kind, $commands := .commands }}
{{ $kind }}:
{{- range $command := $commands }}
{{- $args := concat (list "snapshot" (first $command) $repository) (rest $command) }}
{{- if $values.instanceRole }}{{ $args = append $args "--instance-role" }}{{ end }}
  - name: {{ first $command }}
    image: {{ $container.image | quote }}
    imagePullPolicy: {{ $container.imagePullPolicy }}
    args: {{ toJson $args }}
    env: {{ toJson (concat $env $extraEnv | default list) }}
    {{- with $values.s3Secret }}
    envFrom: [{secretRef: {name: {{ quote . }} } }]
    {{- end }}
    resources: {{ toJson ($values.resources | default dict) }}
    securityContext: {{ toJson $container.securityContext }}
    volumeMounts: {{ toJson $mounts }}
{{- end }}
{{- end }}
volumes: {{ toJson $volumes }}
{{- end }}

{{/* Prints `fanfare.snapshotSpec` of the same argument, with the values `pod` and `snapshots.pod`. */}}
{{- define "fanfare.snapshotPod" -}}
{{- $values := include "fanfare.snapshotValues" .root | fromYaml }}
{{- /* A sidecar would keep the job from ending. */}}
{{- $common := omit (.root.Values.pod | default dict) "containers" "topologySpreadConstraints" }}
{{- $pod := include "fanfare.overlay" (list $common ($values.pod | default dict)) | fromYaml }}
{{- include "fanfare.merge" (dict "spec" (include "fanfare.snapshotSpec" . | fromYaml) "pod" $pod) }}
{{- end }}
