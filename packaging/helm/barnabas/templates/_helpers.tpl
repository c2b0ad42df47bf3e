{{/* The limit leaves space for the suffixes of Services and revisions in a 63-character name. */}}
{{- define "barnabas.name" -}}
{{- $default := contains "barnabas" .Release.Name | ternary .Release.Name (print .Release.Name "-barnabas") -}}
{{- .Values.fullnameOverride | default $default | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{- define "barnabas.selector" -}}
app.kubernetes.io/name: barnabas
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "barnabas.labels" -}}
{{ include "barnabas.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The host of the bootstrap Service. */}}
{{- define "barnabas.host" -}}
{{ include "barnabas.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The domain of the headless Service, which contains the hostnames of the pods. */}}
{{- define "barnabas.podDomain" -}}
{{ include "barnabas.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "barnabas.protocol" -}}
{{ if .Values.sasl.enabled }}SASL_{{ end }}{{ .Values.tls.enabled | ternary "SSL" "PLAINTEXT" }}
{{- end }}

{{- define "barnabas.saslSecret" -}}
{{ .Values.sasl.existingSecret | default (print (include "barnabas.name" .) "-sasl") }}
{{- end }}

{{/* The external HOST:PORT of a broker, with {nodeIP} and {podIP} unresolved. The argument is (list $ ID). */}}
{{- define "barnabas.externalAddress" -}}
{{- $external := (first .).Values.external -}}
{{- $id := last . -}}
{{- $host := $external.host -}}
{{- if kindIs "slice" $host }}{{ $host = index $host $id }}{{ end -}}
{{ replace "{id}" (toString $id) $host }}:{{ add $external.basePort $id }}
{{- end }}
