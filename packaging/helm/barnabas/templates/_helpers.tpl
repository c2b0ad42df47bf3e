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

{{- define "barnabas.image" -}}
{{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{/* The StatefulSets, as a YAML list. */}}
{{- define "barnabas.sets" -}}
- name: {{ include "barnabas.name" . }}
  selector: {{- include "barnabas.selector" . | nindent 4 }}
  brokers: true
  firstId: 0
  replicas: {{ int .Values.replicas }}
  size: {{ quote .Values.persistence.size }}
  sizeValue: persistence.size
{{- if .Values.dedicatedControllers.enabled }}
- name: {{ include "barnabas.name" . }}-quorum
  selector:
    app.kubernetes.io/name: barnabas-controller
    app.kubernetes.io/instance: {{ quote .Release.Name }}
  brokers: false
  firstId: 1000
  replicas: {{ int .Values.controllers }}
  size: {{ quote .Values.dedicatedControllers.size }}
  sizeValue: dedicatedControllers.size
{{- end }}
{{- end }}

{{/* Selects the pods of all StatefulSets. */}}
{{- define "barnabas.nodeSelector" -}}
{{- if .Values.dedicatedControllers.enabled -}}
barnabas/cluster: {{ include "barnabas.name" . }}
{{- else -}}
{{ include "barnabas.selector" . }}
{{- end -}}
{{- end }}

{{- define "barnabas.applySelector" -}}
app.kubernetes.io/name: barnabas-apply
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* The Secrets that the brokers mount for TLS, as a YAML map from the directory in /etc/barnabas to the name. */}}
{{- define "barnabas.tlsSecrets" -}}
tls: {{ quote .Values.tls.existingSecret }}
external-tls: {{ quote .Values.external.tls.existingSecret }}
external-ca: {{ quote .Values.external.tls.clientCaSecret }}
console-tls: {{ quote .Values.console.tls.existingSecret }}
{{- end }}

{{/* The layout of the metadata quorum, which cannot change after the cluster is created. */}}
{{- define "barnabas.controllers" -}}
{{ int .Values.controllers }}{{ if .Values.dedicatedControllers.enabled }} with dedicatedControllers{{ end }}
{{- end }}

{{- define "barnabas.saslSecret" -}}
{{ .Values.sasl.existingSecret | default (print (include "barnabas.name" .) "-sasl") }}
{{- end }}

{{/* The external host of a broker, with {nodeIP} and {podIP} unresolved. The argument is (list $ ID). */}}
{{- define "barnabas.externalHost" -}}
{{- $external := (first .).Values.external -}}
{{- $id := last . -}}
{{- $host := $external.host -}}
{{- if kindIs "slice" $host }}{{ $host = index $host $id }}{{ end -}}
{{ replace "{id}" (toString $id) $host }}
{{- end }}
