{{- if not .Values.secret }}
{{- $name := include "fanfare.name" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
# Generated on the first install and then kept, even after an uninstall, because client tokens are signed with it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "fanfare.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  secret: {{ $old.secret | default (randAlphaNum 64 | b64enc) }}
  ops-token: {{ get $old "ops-token" | default (randAlphaNum 64 | b64enc) }}
{{- end }}
