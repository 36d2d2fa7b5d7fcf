{{- if and (include "talus.providesToken" .) (not .Values.adminTokenSecret) }}
{{- $name := printf "%s-admin" .Release.Name }}
# The admin token, which works without a quorum. It is generated once and kept across upgrades.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ include "talus.labels" . }}
data:
  token: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "token" (randAlphaNum 43 | b64enc) | quote }}
{{- end }}
