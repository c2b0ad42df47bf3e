{{- $missing := "The chart's directory monitoring is incomplete. It contains symbolic links, so copy the chart with cp -RL." -}}
{{- if .Values.prometheusRule.enabled -}}
{{- if not (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") -}}
  {{- fail "prometheusRule.enabled needs the PrometheusRule resource of the Prometheus Operator. Install the operator, or set prometheusRule.enabled=false. With helm template, add --api-versions monitoring.coreos.com/v1/PrometheusRule." -}}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "barnabas.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "barnabas.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "monitoring/alerts.yml" | required $missing | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "barnabas.name" . }}-dashboard
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "barnabas.labels" . | nindent 4 }}
    {{- with .Values.dashboard.labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  barnabas.json: {{ .Files.Get "monitoring/dashboard.json" | required $missing | toJson }}
{{- end }}
