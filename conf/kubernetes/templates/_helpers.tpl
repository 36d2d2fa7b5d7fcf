{{- define "talus.labels" -}}
{app.kubernetes.io/name: talus, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{/* The DNS suffix of each pod's address. */}}
{{- define "talus.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Non-empty unless `settings` or `env` already sets the admin token. */}}
{{- define "talus.providesToken" -}}
{{- $isSet := hasKey (.Values.settings | default dict) "admin.token" }}
{{- range .Values.env }}{{ $isSet = or $isSet (eq .name "TALUS_ADMIN__TOKEN") }}{{ end }}
{{- if not $isSet }}true{{ end }}
{{- end }}
