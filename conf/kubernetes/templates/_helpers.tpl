{{- define "talus.labels" -}}
{app.kubernetes.io/name: talus, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* What follows the name of a pod in its address. */}}
{{- define "talus.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}
