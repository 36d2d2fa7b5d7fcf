{{- define "talus.labels" -}}
{app.kubernetes.io/name: talus, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* The DNS suffix of each pod's address. */}}
{{- define "talus.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}
